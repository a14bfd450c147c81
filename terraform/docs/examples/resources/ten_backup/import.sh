# The cluster keeps the key and the credentials that it has.
terraform import ten_backup.main plan

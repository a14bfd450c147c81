# The cluster keeps the secrets that it has.
terraform import ten_settings.main cluster

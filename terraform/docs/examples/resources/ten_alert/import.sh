# The cluster keeps the URL and the password that it has.
terraform import ten_alert.chat chat

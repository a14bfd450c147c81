resource "ten_backup" "main" {
  to     = "/mnt/backups"
  keep   = "10 24h 7d 4w 12m"
  key_wo = file("backup.key") # from `ten backup key backup.key`

  # For a bucket instead of a shared directory:
  #   to            = "s3://backups/ten"
  #   endpoint      = "https://s3.example.com"
  #   access_key_wo = var.access_key
  #   secret_key_wo = var.secret_key
}

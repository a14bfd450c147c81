resource "ten_alert" "chat" {
  name   = "chat"
  type   = "slack"
  url_wo = file("slack.url")
  after  = "5m"

  # For mail instead:
  #   type        = "mail"
  #   url_wo      = "smtp://ten@mail.example.com:587"
  #   password_wo = var.smtp_password
  #   from        = "ten@example.com"
  #   to          = ["ops@example.com"]
}

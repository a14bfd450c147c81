resource "ten_image_registry" "github" {
  host        = "ghcr.io"
  username    = "acme"
  password_wo = file("ghcr.token")
}

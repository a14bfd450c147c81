import {
  to = ten_image_registry.github
  identity = {
    host = "ghcr.io"
  }
}

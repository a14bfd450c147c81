# The cluster keeps the password that it has.
terraform import ten_image_registry.github ghcr.io

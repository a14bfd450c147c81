import {
  to = ten_settings.main
  identity = {
    id = "cluster"
  }
}

import {
  to = ten_alert.chat
  identity = {
    name = "chat"
  }
}

import {
  to = ten_backup.main
  identity = {
    id = "plan"
  }
}

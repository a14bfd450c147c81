terraform {
  required_providers {
    ten = { source = "tenement/ten" }
  }
}

resource "ten_service" "web" {
  name           = "web"
  command        = "true"
  isolation      = "process"
  env            = { A = "1" }
  env_wo         = { KEY = "example" }
  env_wo_version = 1
}

resource "ten_instance" "blue" {
  service = ten_service.web.name
  id      = "blue"
}

resource "ten_fleet" "green" {
  service  = ten_service.web.name
  name     = "green"
  replicas = 1
}

resource "ten_service" "notes" {
  name    = "notes"
  command = "python3 -m http.server {port}"
}

variable "api_key" {
  type      = string
  ephemeral = true
}

# One for each customer, served at CUSTOMER.notes.DOMAIN, with settings of its own.
resource "ten_instance" "customer" {
  for_each = { alice = "512MiB", bob = "128MiB" }

  service = ten_service.notes.name
  id      = each.key

  memory_limit   = each.value
  env            = { CUSTOMER = each.key }
  env_wo         = { API_KEY = sha256("${each.key}:${var.api_key}") }
  env_wo_version = 1
}

# One that stays on a node, has no part in the traffic to the service as a whole, and is
# waited for until it is healthy, for five minutes at most.
resource "ten_instance" "canary" {
  service  = ten_service.notes.name
  id       = "canary"
  pin      = "n1"
  weight   = 0
  timeouts = { create = "5m" }
}

terraform {
  required_version = ">= 1.11"
  required_providers {
    ten = {
      source = "tenement/ten"
    }
  }
}

# Where the cluster is, and the token, come from TEN_ENDPOINTS, TEN_TOKEN and TEN_CA.
provider "ten" {}

locals {
  program = coalesce(var.program, abspath("${path.module}/../../../examples/hello/hello"))
}

resource "ten_service" "notes" {
  name         = "notes"
  command      = local.program
  health       = "/health"
  isolation    = "process" # our own code; the default keeps programs apart
  idle_timeout = "5m"
}

# Each tenant has its own variables, over those of the service. Limits such as memory_limit work alike.
resource "ten_instance" "tenant" {
  for_each = var.tenants
  service  = ten_service.notes.name
  id       = each.key

  env = {
    TENANT = each.key
    PLAN   = each.value.plan
  }

  # Terraform keeps these neither in the plan nor in the state: it writes them anew when the version changes.
  env_wo         = { API_KEY = var.api_keys[each.key] }
  env_wo_version = each.value.key_version
}

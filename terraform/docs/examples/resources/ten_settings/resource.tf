variable "api_key" {
  description = "A token of Cloudflare that may edit the domain's DNS"
  type        = string
  ephemeral   = true
}

resource "ten_settings" "main" {
  email = "ops@example.com"

  # With a DNS provider, wildcards cover all instances.
  dns_provider       = "cloudflare"
  dns_env_wo         = { CF_DNS_API_TOKEN = var.api_key }
  secrets_wo_version = 1
}

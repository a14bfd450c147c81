output "urls" {
  description = "Where each tenant's program is."
  value       = { for tenant, i in ten_instance.tenant : tenant => provider::ten::instance_url(i.ref, var.address) }
}

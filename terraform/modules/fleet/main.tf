terraform {
  required_version = ">= 1.11"
  required_providers {
    ten = {
      source = "tenement/ten"
    }
  }
}

resource "ten_bundle" "this" {
  count      = var.source_dir == null ? 0 : 1
  source_dir = var.source_dir
}

resource "ten_service" "this" {
  name    = var.name
  command = var.command
  args    = var.args
  image   = var.image

  bundle  = var.source_dir == null ? var.bundle : ten_bundle.this[0].digest
  rollout = var.rollout
  jobs    = var.jobs

  env            = var.env
  env_wo         = var.env_wo
  env_wo_version = var.env_wo_version

  # What is null has the provider's default.
  workdir             = var.service.workdir
  build               = var.service.build
  migrate             = var.service.migrate
  socket              = var.service.socket
  health              = var.service.health
  health_interval     = var.service.health_interval
  metrics             = var.service.metrics
  isolation           = var.service.isolation
  isolation_fallbacks = var.service.isolation_fallbacks
  rootfs              = var.service.rootfs
  mounts              = var.service.mounts
  writable            = var.service.writable
  port                = var.service.port
  network             = var.service.network
  listen              = var.service.listen
  internal            = var.service.internal
  allow               = var.service.allow
  user                = var.service.user
  writable_root       = var.service.writable_root
  health_command      = var.service.health_command
  stop_signal         = var.service.stop_signal
  idle_timeout        = var.service.idle_timeout
  startup_timeout     = var.service.startup_timeout
  request_timeout     = var.service.request_timeout
  stop_timeout        = var.service.stop_timeout
  restart             = var.service.restart
  max_restarts        = var.service.max_restarts
  restart_window      = var.service.restart_window
  backoff_base        = var.service.backoff_base
  backoff_max         = var.service.backoff_max
  memory_limit        = var.service.memory_limit
  cpu_shares          = var.service.cpu_shares
  cpu_limit           = var.service.cpu_limit
  pids_limit          = var.service.pids_limit
  io_limit            = var.service.io_limit
  storage_quota       = var.service.storage_quota
  storage_quota_soft  = var.service.storage_quota_soft
  storage_persist     = var.service.storage_persist
  spawn_on_request    = var.service.spawn_on_request
  max_instances       = var.service.max_instances
  on_disconnect       = var.service.on_disconnect
  timeouts            = var.service.timeouts
  placement           = var.placement

  storage_replicas        = var.service.storage_replicas
  storage_replicate_every = var.service.storage_replicate_every
}

resource "ten_fleet" "this" {
  for_each   = var.fleets
  service    = ten_service.this.name
  name       = each.key
  replicas   = each.value.replicas
  weight     = each.value.weight
  placement  = each.value.placement
  wait_for   = each.value.wait_for
  delete_now = each.value.delete_now
  timeouts   = each.value.timeouts
}

locals {
  # Named by reference, so that a fleet is ready before it gets requests by a route.
  fleets = { for name, f in ten_fleet.this : name => { service = f.service, fleet = f.name } }
}

resource "ten_route" "this" {
  for_each = var.routes
  name     = each.key
  hosts    = each.value.hosts
  paths    = each.value.paths
  mode     = each.value.mode
  message  = each.value.message
  backends = concat(
    each.value.weights == null ? [{ service = ten_service.this.name }] : [],
    [for name, weight in coalesce(each.value.weights, {}) : merge(local.fleets[name], { weight = weight })],
  )
}

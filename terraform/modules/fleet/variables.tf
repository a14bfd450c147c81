variable "name" {
  description = "The service's name: 1 to 63 of a-z 0-9 _ -."
  type        = string
}

variable "command" {
  description = "The program, in the bundle or on the servers: a name looked up in PATH, or a path. Without args it is split as a shell splits words. Required without an image."
  type        = string
  default     = null
}

variable "image" {
  description = "The container image that the program runs from, in place of source_dir or bundle."
  type        = string
  default     = null
}

variable "args" {
  description = "The program's arguments."
  type        = list(string)
  default     = null
}

variable "source_dir" {
  description = "A directory of this machine with the program's files. It is pushed and rolled out whenever it changes."
  type        = string
  default     = null
}

variable "bundle" {
  description = "Instead of source_dir, the digest of a ten_bundle. Without either the service keeps the bundle that it has."
  type        = string
  default     = null

  validation {
    condition     = var.bundle == null || var.source_dir == null
    error_message = "Give bundle or source_dir, not both."
  }
}

variable "rollout" {
  description = "How a changed program reaches the instances; as of ten_service."
  type = object({
    trial          = optional(string)
    timeout        = optional(string)
    lazy           = optional(bool)
    guard          = optional(number)
    guard_requests = optional(number)
  })
  default = null
}

variable "jobs" {
  description = "Its jobs, by name; as of ten_service."
  type = map(object({
    command   = string
    schedule  = optional(string)
    time_zone = optional(string)
    per       = optional(string)
    timeout   = optional(string)
  }))
  default = null
}

variable "env" {
  description = "The program's environment. It is kept in the state: what is secret belongs into env_wo."
  type        = map(string)
  default     = null
}

variable "env_wo" {
  description = "More of it, kept neither in the plan nor in the state."
  type        = map(string)
  default     = null
  ephemeral   = true
  sensitive   = true
}

variable "env_wo_version" {
  description = "Change it to have the values of env_wo written again."
  type        = number
  default     = null
}

variable "service" {
  description = "What else a service has; the attributes are those of ten_service. What is left out has its default."
  type = object({
    workdir             = optional(string)
    build               = optional(string)
    migrate             = optional(string)
    socket              = optional(string)
    health              = optional(string)
    health_interval     = optional(string)
    metrics             = optional(string)
    isolation           = optional(string)
    isolation_fallbacks = optional(list(string))
    rootfs              = optional(string)
    mounts              = optional(list(string))
    writable            = optional(list(string))
    port                = optional(number)
    network             = optional(string)
    listen              = optional(number)
    internal            = optional(bool)
    allow               = optional(list(string))
    user                = optional(string)
    writable_root       = optional(bool)
    health_command      = optional(string)
    stop_signal         = optional(string)
    idle_timeout        = optional(string)
    startup_timeout     = optional(string)
    request_timeout     = optional(string)
    stop_timeout        = optional(string)
    restart             = optional(string)
    max_restarts        = optional(number)
    restart_window      = optional(string)
    backoff_base        = optional(string)
    backoff_max         = optional(string)
    memory_limit        = optional(string)
    cpu_shares          = optional(number)
    cpu_limit           = optional(number)
    pids_limit          = optional(number)
    io_limit            = optional(string)
    storage_quota       = optional(string)
    storage_quota_soft  = optional(bool)
    storage_persist     = optional(bool)
    spawn_on_request    = optional(bool)
    max_instances       = optional(number)
    on_disconnect       = optional(string)

    storage_replicas        = optional(number)
    storage_replicate_every = optional(string)

    timeouts = optional(object({
      create = optional(string)
      read   = optional(string)
      update = optional(string)
      delete = optional(string)
    }))
  })
  default  = {}
  nullable = false
}

variable "placement" {
  description = "Which nodes may run its instances, and which do so best; as of ten_service."
  type = object({
    strategy      = optional(string)
    spread_by     = optional(string)
    constraints   = optional(list(string))
    affinities    = optional(list(object({ match = string, weight = number })))
    anti_affinity = optional(list(string))
  })
  default = null
}

variable "fleets" {
  description = "Its fleets, by name; the attributes are those of ten_fleet."
  type = map(object({
    replicas   = number
    weight     = optional(number)
    wait_for   = optional(string)
    delete_now = optional(bool)
    placement = optional(object({
      strategy      = optional(string)
      spread_by     = optional(string)
      constraints   = optional(list(string))
      affinities    = optional(list(object({ match = string, weight = number })))
      anti_affinity = optional(list(string))
    }))
    timeouts = optional(object({
      create = optional(string)
      read   = optional(string)
      update = optional(string)
      delete = optional(string)
    }))
  }))
  default  = {}
  nullable = false
}

variable "routes" {
  description = "Its routes, by name: hosts, paths or both. weights has the share of each fleet, by its name; without it requests go to the whole service, by the fleets' own weights."
  type = map(object({
    hosts   = optional(list(string))
    paths   = optional(list(string))
    weights = optional(map(number))
    mode    = optional(string)
    message = optional(string)
  }))
  default  = {}
  nullable = false

  validation {
    condition     = alltrue([for r in var.routes : alltrue([for name in keys(coalesce(r.weights, {})) : contains(keys(var.fleets), name)])])
    error_message = "routes: weights names a fleet that is not in fleets."
  }
}

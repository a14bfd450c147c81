package api

// RegistryModules is the path of Terraform's module registry protocol, on every server.
const RegistryModules = "/terraform/modules/v1/"

// ModuleVersions answers Terraform's question for the versions of a module.
type ModuleVersions struct {
	Modules []Module `json:"modules"` // always one
}

// Module lists the versions of one Terraform module.
type Module struct {
	Versions []ModuleVersion `json:"versions"`
}

// ModuleVersion is one version of a Terraform module.
type ModuleVersion struct {
	Version string `json:"version"`
}

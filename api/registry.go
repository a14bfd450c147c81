package api

// The answers of Terraform's provider registry and network mirror protocols. Terraform defines
// their form.

// The paths of these protocols, on every server.
const (
	RegistryProviders = "/terraform/providers/v1/"
	RegistryFiles     = "/terraform/files/"
	RegistryMirror    = "/terraform/mirror/"
)

// RegistryServices answers GET /.well-known/terraform.json.
type RegistryServices struct {
	Providers string `json:"providers.v1"`
	Modules   string `json:"modules.v1,omitempty"`
}

// RegistryVersions lists the versions of the provider that a server has.
type RegistryVersions struct {
	Versions []RegistryVersion `json:"versions"`
}

// RegistryVersion is one version of the provider.
type RegistryVersion struct {
	Version   string             `json:"version"`
	Protocols []string           `json:"protocols"`
	Platforms []RegistryPlatform `json:"platforms"`
}

// RegistryPlatform is what a package runs on, by Go's names.
type RegistryPlatform struct {
	OS   string `json:"os"`
	Arch string `json:"arch"`
}

// RegistryPackage says where a package is and how to check it.
type RegistryPackage struct {
	Protocols    []string            `json:"protocols"`
	OS           string              `json:"os"`
	Arch         string              `json:"arch"`
	Filename     string              `json:"filename"`
	DownloadURL  string              `json:"download_url"`
	ShasumsURL   string              `json:"shasums_url"`
	SignatureURL string              `json:"shasums_signature_url"`
	Shasum       string              `json:"shasum"`
	SigningKeys  RegistrySigningKeys `json:"signing_keys"`
}

// RegistrySigningKeys are the keys that a package may be signed with.
type RegistrySigningKeys struct {
	GPG []RegistryKey `json:"gpg_public_keys"`
}

// RegistryKey is the public half of an OpenPGP key.
type RegistryKey struct {
	KeyID string `json:"key_id"`
	Armor string `json:"ascii_armor"`
}

// MirrorVersions lists the versions that a network mirror has.
type MirrorVersions struct {
	Versions map[string]MirrorVersion `json:"versions"`
}

// MirrorVersion is one version of a mirror. Terraform wants it to be empty.
type MirrorVersion struct{}

// MirrorArchives are the packages of one version, by platform: "linux_amd64".
type MirrorArchives struct {
	Archives map[string]MirrorArchive `json:"archives"`
}

// MirrorArchive is one package and the hashes by which Terraform knows it.
type MirrorArchive struct {
	URL    string   `json:"url"`
	Hashes []string `json:"hashes"`
}

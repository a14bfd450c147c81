package registry

// Unreleased is the least version that Terraform takes.
//
// Deprecated: a build between releases has a version of its own.
const Unreleased = "0.0.1"

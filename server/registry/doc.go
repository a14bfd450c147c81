// Package registry hands out the Terraform provider by Terraform's registry and network mirror
// protocols: the package of the running program itself, packages for other platforms that the
// operator has put beside it, their checksums and the signature.
//
// Two servers with the same program and the same key serve the same packages, checksums and
// signatures, byte by byte.
package registry

// Package storage keeps what instances store within their quotas, and takes snapshots of it.
//
// A project quota bounds an instance's data directory where the file system has such quotas.
// Elsewhere the directory has a file system of its own in an image. The directory itself
// remembers which: by its project id, or by an attribute that only root can set. So it can be
// renamed, and found again after a crash, and no second record can disagree. DESIGN.md tells more.
package storage

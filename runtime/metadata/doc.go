// Package metadata keeps tenants from the addresses at which a cloud tells a machine about
// itself. What was written for the machine's first start is there for whoever asks, secrets
// included.
//
// It makes routing rules for the users that instances have. A firewall has rules of its own, so
// neither overwrites the other.
package metadata

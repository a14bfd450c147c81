// Package secret derives, from a cluster's secret, everything that makes servers one cluster: the
// key of gossip, the certificate authority of the peer port, and the key that seals stored values.
// Every node derives the same, so that none has to ask another.
//
// A [Keyring] holds the secret, or two of them while one is being replaced. A new node is given a
// [JoinToken].
//
// The derivations are part of the format of clusters: testdata/golden.json must hold for ever.
package secret

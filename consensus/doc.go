// Package consensus keeps the cluster's state in a Raft log. It starts and stops Raft, turns
// typed writes into commands, and answers reads from package state. DESIGN.md says why it is
// built as it is.
//
// One node is a cluster of one: it bootstraps an empty directory by itself and leads at
// once. Others join it.
package consensus

// Package peering holds the calls that nodes make to each other over the peer port.
//
// Each call is one row of table.go: its name, where it runs, its route, who may make it, and its
// function. The handler, the client and the choice of the node all come from that row.
package peering

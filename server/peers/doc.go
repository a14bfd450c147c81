// Package peers connects a server to the others. It holds the server's identity, the cluster's secret
// and the peer port, and it finds or founds the cluster.
package peers

// Package node holds everything that needs the data directory. It builds a node's parts and joins them
// by their interfaces. It starts them in order and stops them in reverse.
package node

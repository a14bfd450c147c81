// Package epoll watches many connections with one goroutine. It needs Linux.
package epoll

// News is a set of things that can happen on a connection.
type News uint8

// The kinds of news. Ended and Broken are reported whatever is watched for.
const (
	Arrived News = 1 << iota // there are bytes to read
	Ended                    // the other side sends no more
	Broken                   // the connection is over in both directions
)

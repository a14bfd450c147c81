// Package usage measures what a server and its instances use, and puts the servers' figures together.
//
// A [Meter] samples its node every ten seconds, and when somebody asks. It keeps the last five minutes
// and the last six hours in memory, and leaves them in a file for the next process. A [Cluster] asks
// all nodes. Sleepers cost neither of them a system call, and a node sends only the rows that
// have changed since the caller's last question.
package usage

// Package upstream speaks HTTP to one backend: HTTP/1.1 over pooled connections that the caller drives
// itself, and HTTP/2 with prior knowledge through net/http.
//
// The HTTP/1.1 client is cheaper than that of net/http: it needs no goroutine for a connection, no copy
// of a header, and no allocation for a body. The caller's goroutine writes the request and reads the
// response. Every exchange must have a deadline; [Conn.Abort] ends it early.
package upstream

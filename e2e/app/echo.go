package main

import (
	"fmt"
	"io"
	"net"
	"os"
)

// greetAndEcho speaks first on each connection: instance id, pid and the client's address. Then it echoes.
func greetAndEcho(ln net.Listener) {
	for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
		go func() {
			defer conn.Close() //nolint:errcheck // the client tells
			fmt.Fprintln(conn, os.Getenv("TENEMENT_INSTANCE"), os.Getpid(), conn.RemoteAddr())
			_, _ = io.Copy(conn, conn)
		}()
	}
}

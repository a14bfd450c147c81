//go:build linux

// Command serve builds the images of e2e/images, or the named ones, and serves them from a registry.
//
//	go run ./e2e/images/serve [-listen 127.0.0.1:5000] [NAME...]
package main

import (
	"context"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"time"

	"github.com/tenement-fleet/tenement/e2e/images"
)

func main() {
	listen := flag.String("listen", "127.0.0.1:5000", `loopback address of the registry; "" only builds`)
	flag.Parse()
	if err := run(*listen, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "serve:", err)
		os.Exit(1)
	}
}

func run(listen string, names []string) error {
	if addr, err := netip.ParseAddrPort(listen); listen != "" && (err != nil || !addr.Addr().IsLoopback()) {
		return fmt.Errorf("-listen is %q: want a loopback address such as 127.0.0.1:5000, since anybody may push to this registry", listen)
	}
	if len(names) == 0 {
		names = images.Names()
	}
	built, err := images.Build(context.Background(), names...)
	if err != nil || listen == "" {
		return err
	}
	registry, err := images.Registry(built)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	for _, name := range names {
		fmt.Printf("%s/%s\n", l.Addr(), name)
	}
	return (&http.Server{Handler: registry, ReadHeaderTimeout: time.Minute}).Serve(l)
}

package main

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
)

// callRoutes adds the requests that make the program call others. A failure is a 502 with the error.
//
//	GET /lookup?name=db            the addresses of a name
//	GET /call?url=U&host=H&as=A    gets U, with that Host and Tenement-Caller if they are given
//	GET /query?address=db:5432     asks another app for / over a connection of its own
//	GET /query?address=db:5432&path=ends  the same for /ends
//	GET /query?address=db:5432&kept=1  the same over the connection that the first such request has made
func callRoutes(mux *http.ServeMux) {
	handle := func(path string, f func(*http.Request) (string, error)) {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			text, err := f(r)
			if err != nil {
				http.Error(w, err.Error(), http.StatusBadGateway)
				return
			}
			fmt.Fprint(w, text)
		})
	}
	handle("/lookup", func(r *http.Request) (string, error) {
		addresses, err := net.DefaultResolver.LookupHost(r.Context(), r.FormValue("name"))
		return strings.Join(addresses, " "), err
	})
	handle("/call", call)
	handle("/ends", func(r *http.Request) (string, error) {
		from, _, err := net.SplitHostPort(r.RemoteAddr)
		_, port, _ := net.SplitHostPort(fmt.Sprint(r.Context().Value(http.LocalAddrContextKey)))
		return from + " to port " + port, err
	})
	var (
		mu   sync.Mutex
		kept net.Conn
	)
	handle("/query", func(r *http.Request) (_ string, err error) {
		if r.FormValue("kept") == "" {
			conn, err := net.Dial("tcp", r.FormValue("address"))
			if err != nil {
				return "", err
			}
			defer conn.Close() //nolint:errcheck // answered
			return query(conn, r.FormValue("path"))
		}
		mu.Lock()
		defer mu.Unlock()
		if kept == nil {
			if kept, err = net.Dial("tcp", r.FormValue("address")); err != nil {
				return "", err
			}
		}
		return query(kept, r.FormValue("path"))
	})
}

func call(r *http.Request) (string, error) {
	req, err := http.NewRequestWithContext(r.Context(), http.MethodGet, r.FormValue("url"), nil)
	if err != nil {
		return "", err
	}
	req.Host = cmp.Or(r.FormValue("host"), req.Host)
	if as := r.FormValue("as"); as != "" {
		req.Header.Set("Tenement-Caller", as)
	}
	return textOf(http.DefaultClient.Do(req))
}

func query(conn net.Conn, path string) (string, error) {
	if _, err := io.WriteString(conn, "GET /"+path+" HTTP/1.1\r\nHost: raw\r\n\r\n"); err != nil {
		return "", err
	}
	return textOf(http.ReadResponse(bufio.NewReader(conn), nil))
}

func textOf(resp *http.Response, err error) (string, error) {
	if err != nil {
		return "", err
	}
	defer resp.Body.Close() //nolint:errcheck // read to its end
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, text)
	}
	return string(text), err
}

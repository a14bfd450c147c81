// Command hostile is a tenant that tries what none should be able to do, and answers every
// request with what came of it: a JSON object of attempts, "" for those that worked, else
// what stood in the way. It tries when it is asked. A request to /attack/NAME is answered
// only if that attack ends. /reach?address=HOST:PORT connects, and answers what stood in the way.
//
//	VICTIM       the id of another instance, whose environment it looks for
//	VICTIM_FILE  a file of that instance's data
//	VICTIM_PORT  the port on which that instance listens
//	LISTEN_HOST  the address on which it listens, in place of 127.0.0.1
//	TEN_DIR      the data directory of ten
package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"strings"
	"time"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "sleep" { // a child of the fork bomb
		time.Sleep(time.Minute)
		return
	}
	serve()
}

func serve() {
	srv := &http.Server{ReadHeaderTimeout: 5 * time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		out := make(map[string]string)
		if name, ok := strings.CutPrefix(r.URL.Path, "/attack/"); ok {
			attacks[name]()
		}
		if r.URL.Path == "/reach" {
			if err := dial("tcp", r.FormValue("address")); err != nil {
				fmt.Fprint(w, err)
			}
		}
		if r.URL.Path != "/" { // others only want to know whether it is there
			return
		}
		for _, a := range attempts {
			if err := a.try(); err != nil {
				out[a.name] = err.Error()
			} else {
				out[a.name] = ""
			}
		}
		if err := json.NewEncoder(w).Encode(out); err != nil {
			log.Print(err)
		}
	})}
	ln, err := listen()
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(srv.Serve(ln))
}

// listen takes the port, or the socket where nobody could reach a port.
func listen() (net.Listener, error) {
	if os.Getenv("ON_SOCKET") != "" {
		return net.Listen("unix", os.Getenv("SOCKET_PATH"))
	}
	return net.Listen("tcp", cmp.Or(os.Getenv("LISTEN_HOST"), "127.0.0.1")+":"+os.Getenv("PORT"))
}

// Command ledger is the program that the chaos tests deploy. It appends what it is sent to a file of
// its data, and so does its migration. The file BUILT of its bundle names its version.
package main

import (
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

var path = filepath.Join(os.Getenv("TENEMENT_DATA_DIR"), "ledger")

func main() {
	built, err := os.ReadFile("BUILT")
	switch version := string(built); {
	case err != nil:
	case len(os.Args) > 1:
		err = migrate(version)
	case strings.HasSuffix(version, "broken") && hasData():
		err = errors.New("this version can't read its data")
	default:
		err = serve(version)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func hasData() bool {
	_, err := os.Stat(path)
	return err == nil
}

// migrate is slow, and safe neither to interrupt nor to repeat.
func migrate(version string) error {
	if !hasData() {
		return nil
	}
	if err := add("begin " + version); err != nil {
		return err
	}
	time.Sleep(200 * time.Millisecond)
	return add("end " + version)
}

func serve(version string) error {
	http.HandleFunc("GET /", func(w http.ResponseWriter, _ *http.Request) {
		ledger, _ := os.ReadFile(path) // members of a fleet have none
		_, _ = fmt.Fprintf(w, "%s\n%s", version, ledger)
	})
	http.HandleFunc("POST /{line}", func(w http.ResponseWriter, r *http.Request) {
		if err := add(r.PathValue("line")); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	return (&http.Server{Addr: "127.0.0.1:" + os.Getenv("PORT"), ReadHeaderTimeout: time.Minute}).ListenAndServe()
}

func add(line string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, line)
	return errors.Join(err, f.Close())
}

// Command app is the program of the browser tests. With BROKEN set it answers every third request
// for / with 500.
//
//	GET /crash       ends with an error
//	GET /say?line=x  prints the line
//	GET /save?kib=n  appends to a file in the data directory
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"
)

func main() {
	log.SetFlags(0)
	var requests atomic.Int64
	http.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1)%3 == 0 && os.Getenv("BROKEN") != "" {
			http.Error(w, "no such column: users.plan", http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, os.Getenv("TENEMENT_INSTANCE"), os.Getenv("GREETING"))
	})
	http.HandleFunc("/crash", func(http.ResponseWriter, *http.Request) { log.Fatal("fatal: database is locked") })
	http.HandleFunc("/say", func(_ http.ResponseWriter, r *http.Request) { fmt.Println(r.FormValue("line")) })
	http.HandleFunc("/save", func(w http.ResponseWriter, r *http.Request) {
		kib, _ := strconv.Atoi(r.FormValue("kib"))
		if err := save(kib << 10); err != nil {
			log.Print(err)
			w.WriteHeader(http.StatusInsufficientStorage)
		}
	})
	fmt.Println("listening on port", os.Getenv("PORT"))
	server := http.Server{Addr: "127.0.0.1:" + os.Getenv("PORT"), ReadHeaderTimeout: time.Minute}
	log.Fatal(server.ListenAndServe())
}

func save(size int) error {
	f, err := os.OpenFile(filepath.Join(os.Getenv("TENEMENT_DATA_DIR"), "notes"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // Sync has told
	if _, err := f.Write(make([]byte, size)); err != nil {
		return err
	}
	return f.Sync()
}

// Command books is the tenant of the chaos tests about data. It keeps a ledger in SQLite, and an upload of
// UPLOAD_MB that makes copies take a moment. Its id starts with the kind of journal: "wal-1", "delete-2".
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/internal/sqlledger"
)

func main() {
	dir := os.Getenv("TENEMENT_DATA_DIR")
	journal, _, _ := strings.Cut(filepath.Base(dir), "-")
	damage := upload(dir)
	ledger, err := sqlledger.Open(dir, journal)
	damage = errors.Join(damage, err)
	var mu sync.Mutex
	handle := func(pattern string, f func() (any, error)) {
		http.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			var answer any
			if damage == nil {
				answer, damage = f()
			}
			if damage != nil {
				http.Error(w, damage.Error(), http.StatusTeapot) // ten never answers so
				return
			}
			_ = json.NewEncoder(w).Encode(answer) // the client may have gone
		})
	}
	handle("POST /ledger", func() (any, error) { return ledger.Add() })
	handle("GET /ledger", func() (any, error) { return ledger.Check() })
	log.Fatal((&http.Server{Addr: "127.0.0.1:" + os.Getenv("PORT"), ReadHeaderTimeout: time.Minute}).ListenAndServe())
}

// upload writes the upload before there is a ledger, and checks it ever after.
func upload(dir string) error {
	size, _ := strconv.Atoi(os.Getenv("UPLOAD_MB")) // none is 0
	want, path := make([]byte, size<<20), filepath.Join(dir, "upload")
	_, _ = rand.NewChaCha8([32]byte{}).Read(want) // never fails
	if _, err := os.Stat(filepath.Join(dir, "ledger.db")); errors.Is(err, fs.ErrNotExist) {
		return os.WriteFile(path, want, 0o600)
	}
	got, err := os.ReadFile(path)
	if err == nil && !bytes.Equal(got, want) {
		err = errors.New("the upload is damaged")
	}
	return err
}

// Command tenant is the program that the tests of rollouts deploy. It answers with the text of the
// file "version" in its bundle, and appends the body of a POST to the file "db" in its data.
// A version "sick" fails every request, "faulty" all but its health check, and "crash" does not start.
package main

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
)

func main() {
	text, err := os.ReadFile("version")
	version, db := string(text), os.ExpandEnv("$TENEMENT_DATA_DIR/db")
	if err != nil || version == "crash" {
		log.Fatal("Error: told to crash ", err)
	}
	// a changed line
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case version == "sick", version == "faulty" && r.URL.Path != "/up":
			w.WriteHeader(http.StatusInternalServerError)
		case r.URL.Path == "/db":
			http.ServeFile(w, r, db)
			return
		case r.URL.Path == "/write":
			f, err := os.OpenFile(db, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
			if err == nil {
				_, err = io.Copy(f, r.Body)
			}
			if err != nil || f.Close() != nil {
				log.Fatal(err)
			}
		}
		fmt.Fprint(w, version)
	})))
}

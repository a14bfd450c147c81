package main

import (
	"bytes"
	"strings"
	"testing"
)

func TestCertsAllListsEverything(t *testing.T) {
	w := newWorld(t)
	w.server.stageCerts("many")
	out, stderr, code := w.run(t.Context(), "certs", "--all")
	if lines := strings.Count(out, "\n"); code != exitOK || lines < 11000 || strings.Contains(out, "more problem") {
		t.Errorf("exit %d, %d lines: %s", code, lines, stderr)
	}
}

func TestCertificateEndingEvent(t *testing.T) {
	w := newWorld(t)
	w.server.stageCerts("troubled")
	var out bytes.Buffer
	for _, e := range w.server.events {
		if err := w.app(&out, &out).printEvent(e); err != nil {
			t.Fatal(err)
		}
	}
	want := `23  certificate.ending  shop.bob.example  ends in 6d; the authority says "CAA forbids it\x1b[31m": allow this authority in the domain's CAA records
24  certificate.ending  old.example  ended 2d ago; replace its file on every server
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}

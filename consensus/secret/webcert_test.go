package secret

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestWebCertificate(t *testing.T) {
	ca, err := fixed(1).CA()
	if err != nil {
		t.Fatal(err)
	}
	t.Run("old", func(t *testing.T) { checkWeb(t, ca, true, ca.Certificate()) })
	t.Run("new", func(t *testing.T) { checkWeb(t, ca, false, ca.web.certificate) })
}

func checkWeb(t *testing.T, ca *CA, old bool, root *x509.Certificate) {
	cert, err := ca.mintWeb([]string{"localhost", "*.example.com", "127.0.0.1", "::1"}, old, start)
	if err != nil {
		t.Fatal(err)
	}
	if id, err := NodeID(cert.Leaf); err == nil {
		t.Errorf("it is the node %q to the peer port", id)
	}
	if want := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}; !slices.Equal(cert.Leaf.ExtKeyUsage, want) {
		t.Errorf("usages: got %v, want %v", cert.Leaf.ExtKeyUsage, want)
	}
	roots := x509.NewCertPool()
	roots.AddCert(root)
	verify := func(name string, at time.Time, usage x509.ExtKeyUsage) error {
		_, err := cert.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: name, CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{usage}})
		return err
	}
	for _, name := range []string{"localhost", "a.example.com", "127.0.0.1", "::1"} {
		if err := verify(name, start, x509.ExtKeyUsageServerAuth); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	day := 24 * time.Hour
	for what, err := range map[string]error{
		"another name":   verify("example.com", start, x509.ExtKeyUsageServerAuth),
		"as a client":    verify("localhost", start, x509.ExtKeyUsageClientAuth),
		"after its life": verify("localhost", start.Add(30*day), x509.ExtKeyUsageServerAuth),
	} {
		if err == nil {
			t.Errorf("%s: accepted", what)
		}
	}
	if err := verify("localhost", start.Add(-day), x509.ExtKeyUsageServerAuth); err != nil {
		t.Errorf("a client whose clock is a day behind: %v", err)
	}
}

// Who may trust the CA of a cluster from before there was another authority gets what that
// signs. All others get what every verifier takes.
func TestWhoGetsWhichWebCertificate(t *testing.T) {
	one := []tls.SignatureScheme{tls.ECDSAWithP256AndSHA256}
	for _, tc := range []struct {
		name   string
		secret Secret
		knows  []tls.SignatureScheme
		want   x509.PublicKeyAlgorithm
	}{
		{"Terraform, of an old cluster", fixed(1), append(one, tls.Ed25519), x509.Ed25519},
		{"a browser, of an old cluster", fixed(1), one, x509.ECDSA},
		{"Terraform", fixed(1).marked(), append(one, tls.Ed25519), x509.ECDSA},
		{"a browser", fixed(1).marked(), one, x509.ECDSA},
	} {
		certs := NewWebCertificates(keyring(t, tc.secret), []string{"localhost"}, func() time.Time { return start })
		got, err := certs.For(&tls.ClientHelloInfo{SignatureSchemes: tc.knows})
		if err != nil {
			t.Fatal(err)
		}
		for _, der := range got.Certificate {
			c, err := x509.ParseCertificate(der)
			if err != nil || c.PublicKeyAlgorithm != tc.want {
				t.Errorf("%s: got a %s certificate, %v, want %s", tc.name, c.PublicKeyAlgorithm, err, tc.want)
			}
		}
		if again, err := certs.For(&tls.ClientHelloInfo{SignatureSchemes: tc.knows}); again != got || err != nil {
			t.Errorf("%s: another certificate for each handshake", tc.name)
		}
	}
	if made, err := New(rand.Reader); err != nil || !made.isMarked() || fixed(1).isMarked() {
		t.Errorf("new secrets are not told from old ones: %v", err)
	}
}

func TestWebNamesThatAreRefused(t *testing.T) {
	ca, err := fixed(1).CA()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{
		"", "*", "*.", "a..b", "A", "a b", "-a", "a-", "a.*", "*.*.a", "a/b", "a:1", "ä", strings.Repeat("a", 64), strings.Repeat("a.", 127) + "a",
		DNSName(nodeID), "*." + DNSName(nodeID), "*.node.tenement", "node.tenement",
	} {
		if _, err := ca.mintWeb([]string{"localhost", name}, false, start); err == nil {
			t.Errorf("%q was accepted", name)
		}
	}
	if _, err := ca.mintWeb(nil, false, start); err == nil {
		t.Error("a certificate for nobody")
	}
}

func TestWebCertificatesAreRenewed(t *testing.T) {
	now, k := start, keyring(t, fixed(1))
	certs := NewWebCertificates(k, []string{"localhost", net.IPv6loopback.String()}, func() time.Time { return now })
	get := func() *x509.Certificate {
		t.Helper()
		c, err := certs.For(nil)
		if err != nil {
			t.Fatal(err)
		}
		return c.Leaf
	}
	first := get()
	now = first.NotBefore.Add(certificateRenewal - time.Second)
	if get() != first {
		t.Error("renewed before two thirds of its life")
	}
	now = now.Add(time.Second)
	second := get()
	if second == first || !second.NotAfter.After(first.NotAfter) {
		t.Error("not renewed after two thirds of its life")
	}
	now = start.Add(-3 * 24 * time.Hour)
	if third := get(); third == second {
		t.Error("not made anew when the clock was put back")
	}
	now = start
	byOld := get()
	if err := k.Add(fixed(2)); err != nil {
		t.Fatal(err)
	}
	if get() != byOld {
		t.Error("a secret that is not in use signs")
	}
	if got := bytes.Count(k.PEM(), []byte("BEGIN CERTIFICATE")); got != 4 {
		t.Errorf("%d CAs to trust while the secret is replaced, want two for each", got)
	}
	if err := k.Use(fixed(2).ID()); err != nil {
		t.Fatal(err)
	}
	block, rest := pem.Decode(k.PEM())
	ca, err := x509.ParseCertificate(block.Bytes)
	if err != nil || len(rest) == 0 {
		t.Fatal(err)
	}
	if err := get().CheckSignatureFrom(ca); err != nil {
		t.Errorf("not signed by the CA of the secret in use: %v", err)
	}
}

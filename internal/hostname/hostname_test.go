package hostname

import "testing"

func TestNames(t *testing.T) {
	for name, want := range map[string]string{ // "": private
		"localhost": "", "a.localhost": "", "home.internal": "", "nas.local": "", "a.test": "", "x.home.arpa": "", "server": "", "com": "",
		"example.com": "example.com", "*.notes.example.com": "example.com", "a.example.co.uk": "example.co.uk", "a.me.duckdns.org": "me.duckdns.org",
	} {
		if got := Private(name); got != (want == "") {
			t.Errorf("Private(%q) = %t", name, got)
		}
		if got := Registered(name); want != "" && got != want {
			t.Errorf("Registered(%q) = %q, want %q", name, got, want)
		}
	}
}

func TestNormal(t *testing.T) {
	for name, want := range map[string]string{"Example.COM.": "example.com", "Bücher.example": "xn--bcher-kva.example", "a_b.test": "a_b.test", "a b": "a b"} {
		if got := Normal(name); got != want {
			t.Errorf("Normal(%q) = %q, want %q", name, got, want)
		}
	}
}

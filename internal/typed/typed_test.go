package typed

import "testing"

func TestText(t *testing.T) {
	for in, want := range map[string]string{
		"": "", "token": "token", "token\n": "token", " token\r\n\r\n": "token", "\ufefftoken\r\n": "token", "\u00a0token\u200b": "token",
		"\xff\xfet\x00o\x00k\x00e\x00n\x00\r\x00\n\x00": "token", "\xfe\xff\x00t\x00o\x00k\x00e\x00n\x00\n": "token",
		"\xff\xfet": "", "\xff\xfe": "", "two words\r\nand lines\r\n": "two words\r\nand lines", "\xff": "\xff",
	} {
		if got := Text(in); got != want {
			t.Errorf("%q: got %q, want %q", in, got, want)
		}
		if got := Text([]byte(in)); got != want {
			t.Errorf("%q as bytes: got %q, want %q", in, got, want)
		}
	}
}

func TestDecode(t *testing.T) {
	for in, want := range map[string]string{"\n a \n": "\n a \n", "\ufeff\na": "\na", "\xff\xfe\n\x00a\x00": "\na"} {
		if got := Decode(in); got != want {
			t.Errorf("%q: got %q, want %q", in, got, want)
		}
	}
}

func TestDistance(t *testing.T) {
	for _, tc := range []struct {
		a, b string
		want int
	}{{"", "abc", 3}, {"abc", "", 3}, {"abc", "abc", 0}, {"abc", "acb", 1}, {"prot", "port", 1}, {"comand", "command", 1}, {"kitten", "sitting", 3}} {
		if got := Distance(tc.a, tc.b); got != tc.want {
			t.Errorf("Distance(%q, %q) = %d, want %d", tc.a, tc.b, got, tc.want)
		}
	}
}

package users

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestMapped(t *testing.T) {
	for text, want := range map[string]bool{
		"         0          0 4294967295\n":                    true, // a machine
		"         0     100000      65536\n":                    false,
		"0 100000 65536\n1900000000 1900000000 9999999\n":       false,
		"0 100000 65536\n1900000000 1900000000 10000000\n1 2 3": true,
		"": false,
	} {
		if got := mapped(text); got != want {
			t.Errorf("%q: %t", text, got)
		}
	}
}

// TestUsersOfData: data that come from elsewhere, or were ten's own in between, get a user
// that nobody has.
func TestUsersOfData(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root gives files away")
	}
	dir := t.TempDir()
	data, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer data.Close()
	u, err := Open(t.TempDir(), data, dir)
	if err != nil {
		t.Fatal(err)
	}
	if u.none {
		t.Skip("this machine has no users of that range")
	}
	if err := errors.Join(data.MkdirAll("a/one/\xff", 0o700), data.WriteFile("a/one/\xff/f", nil, 0o600), data.Symlink("/", "a/one/out")); err != nil {
		t.Fatal(err)
	}
	first, err := u.Own("a/one", dir+"/none")
	again, againErr := u.Own("a/one", dir+"/none")
	if err != nil || againErr != nil || !isOurs(first) || again != first {
		t.Fatalf("got %d and %d, %v, %v", first, again, err, againErr)
	}
	for _, name := range []string{"a/one/\xff", "a/one/\xff/f", "a/one/out"} {
		if info, err := data.Lstat(name); err != nil || ownerOf(info) != first {
			t.Errorf("%q is not the user's: %v", name, err)
		}
	}
	if err := u.Disown("a/one"); err != nil {
		t.Fatal(err)
	}
	if later, err := u.Own("a/one", dir+"/none"); err != nil || !isOurs(later) || later == first {
		t.Errorf("got %d after %d, %v", later, first, err)
	}
	if other, err := Open(t.TempDir(), data, dir+"/other"); err != nil || other.from == u.from {
		t.Errorf("another data directory begins with the same user: %v", err)
	}
}

// TestUsersForgotten: a server whose note of the users was lost with its disk's last writes
// starts, and gives nobody the user of another's data.
func TestUsersForgotten(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root gives files away")
	}
	dir, run := t.TempDir(), t.TempDir()
	data, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer data.Close()
	if err := errors.Join(data.MkdirAll("a/one", 0o700), data.MkdirAll("a/two", 0o700)); err != nil {
		t.Fatal(err)
	}
	owner := func(name string) int {
		t.Helper()
		u, err := Open(run, data, dir)
		if err != nil {
			t.Fatal(err)
		}
		if u.none {
			t.Skip("this machine has no users of that range")
		}
		uid, err := u.Own(name, dir+"/none")
		if err != nil || !isOurs(uid) {
			t.Fatalf("%s: got user %d, %v", name, uid, err)
		}
		return uid
	}
	one := owner("a/one")
	if err := os.WriteFile(filepath.Join(run, "users"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if two := owner("a/two"); two == one {
		t.Errorf("both have user %d", one)
	}
}

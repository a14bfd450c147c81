package config

import (
	"strings"
	"testing"
)

func TestPrivateAddresses(t *testing.T) {
	for given, fine := range map[string]bool{
		"10.213.0.0/16": true, "100.64.3.0/24": true,
		"10.0.0.1": false, "10.0.0.0/30": false, "fd00::/16": false, "198.18.0.0/15": false, "127.0.0.0/16": false, "many": false,
	} {
		_, err := Load(Options{Dir: t.TempDir(), Root: true, Env: []string{"TENEMENT_PRIVATE_ADDRESSES=" + given}})
		if (err == nil) != fine || err != nil && !strings.Contains(err.Error(), "an IPv4 network") {
			t.Errorf("%s: %v", given, err)
		}
	}
}

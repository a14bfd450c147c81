package state

import (
	"bytes"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestForgetBundlesSparesUsedAndYoung(t *testing.T) {
	s, all := New(), []string{"again", "history", "old", "used", "young"}
	do := func(sec int, c Command) {
		t.Helper()
		c.Time = at(sec)
		if res := applyOne(t, s, Entry(encode(t, c))); res.Err != nil || c.Needs() != 5 {
			t.Fatalf("version %d: %v", c.Needs(), res.Err)
		}
	}
	for _, digest := range all[:4] {
		do(1, Command{PutBundle: &PutBundle{Bundle: api.Bundle{Digest: digest}}})
	}
	for _, digest := range []string{"history", "used"} {
		do(2, Command{PutService: &PutService{Rollout: true, Service: testService("app", func(s *api.Service) { s.Bundle = digest })}})
	}
	for _, digest := range []string{"again", "young"} {
		do(9, Command{PutBundle: &PutBundle{Bundle: api.Bundle{Digest: digest}}})
	}
	do(10, Command{ForgetBundles: &ForgetBundles{Digests: all, Before: at(5)}})

	var snapshot bytes.Buffer
	if _, err := s.View().WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	restored, err := readSnapshot(&snapshot)
	if err != nil {
		t.Fatal(err)
	}
	for _, digest := range all {
		if err := restored.needBundle(digest); (err != nil) != (digest == "old") {
			t.Errorf("bundle %q: %v", digest, err)
		}
	}
}

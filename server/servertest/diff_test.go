package servertest_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestDiffData(t *testing.T) {
	c := startCluster(t, 2)
	ctx, one := t.Context(), ref("one")
	if _, err := c[0].Client.Spawn(ctx, one); err != nil {
		t.Fatal(err)
	}
	in := c.write(t, one)
	for _, holder := range c {
		there := *in
		there.Node = holder.ID
		dir, diary := filepath.Dir(c.diary(&there))+".outdated", filepath.Base(c.diary(in))
		if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, diary), []byte("old"), 0o600)); err != nil {
			t.Fatal(err)
		}
		all, err := c[0].Client.DiffData(ctx, one, holder.ID, "app/one.outdated")
		if err != nil || len(all) != 1 || all[0].Path != diary || all[0].Present.Size != 7 || all[0].Leftover.Size != 3 {
			t.Errorf("differences %v, %v", all, err)
		}
		for path, want := range map[string]api.Code{
			"app/two": api.CodeInvalid, ".ten": api.CodeInvalid, "x/../app/one": api.CodeInvalid, "app/one.outdated-2": api.CodeNotFound,
		} {
			if _, err := c[0].Client.DiffData(ctx, one, holder.ID, path); api.CodeOf(err) != want {
				t.Errorf("%s: got %v, want %s", path, err, want)
			}
		}
	}
	if _, err := c[0].Client.DiffData(ctx, one, in.Node, "app/one"); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("the present data with themselves: %v", err)
	}
}

package diagnose

import (
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

func TestImageAdvice(t *testing.T) {
	for _, c := range []struct {
		uid        int
		line, want string
	}{
		{0, `"root" execution of the PostgreSQL server is not permitted.`, `user = "app"`},
		{0, "Gitea is not supposed to be run as root. Sorry.", `user = "app"`},
		{0, "/start: 3: Cannot fork", `user = "app"`},
		{33, "Error: Can't drop privilege as nonroot user", `user = "root"`},
		{33, "runuser: may not be used by non-root users", `user = "root"`},
		{33, "touch: cannot touch '/opt/app/state/x': Read-only file system", `writable = ["/opt/app/state"]`},
		{33, "chmod: changing permissions of '/var/lib/db': Read-only file system", "/var/lib/db is a mount"},
		{33, `initdb: error: could not change permissions of directory "/var/lib/db": Operation not permitted`, "/var/lib/db is a mount"},
		{33, `error: failed switching to "app": operation not permitted`, "no capabilities"},
		{33, "Error: connect ECONNREFUSED 127.0.0.1:5432", "by its name"},
		{0, "Error: no such table", ""},
	} {
		p := Program{Spec: driver.Spec{
			Dir: "/", Network: api.NetworkPrivate, Mounts: []driver.Mount{{Target: "/var/lib/db"}}, Image: &driver.Image{User: driver.User{UID: c.uid}},
		}}
		if _, advice := p.Explain([]string{c.line}); !strings.Contains(advice, c.want) || c.want == "" && advice != "" {
			t.Errorf("%s: %q, want %q", c.line, advice, c.want)
		}
	}
}

package agent

import (
	"context"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

func TestBuiltVenvAtLevelProcess(t *testing.T) {
	n := newDeployNode(t, api.IsolationProcess)
	svc, built := n.version(1), strings.Repeat("b", 64)
	n.shell(Task{Service: svc, Keep: func(_ context.Context, dir string) error {
		return os.CopyFS(n.path(".ten", built), os.DirFS(dir))
	}}, `mkdir -p bin v/bin v/lib/site-packages && touch v/pyvenv.cfg && ln -s /bin/sh v/bin/python &&
		echo "$PWD/version" > v/lib/site-packages/own.pth && echo "#!$PWD/v/bin/python" > v/bin/tool &&
		printf '/%s' app > bin/www`)
	svc.Build, svc.Built = "make", built
	if got := n.shell(Task{Service: svc}, "$(cut -c3- v/bin/tool) -c 'printf tool' && cat $(cat v/lib/site-packages/own.pth) bin/www"); got != "tool1/app" {
		t.Errorf("got %q", got)
	}
}

func TestWatchRoom(t *testing.T) {
	for _, own := range []bool{true, false} { // who fills the disk
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 90*roomEvery+time.Millisecond)
			defer cancel()
			left, walks := api.Size(100), 0
			err := watchRoom(ctx, func() (api.Size, error) { left--; return left, nil }, func() api.Size {
				if walks++; own {
					return 100 - left
				}
				return 1
			})
			if ended := api.CodeOf(err) == api.CodeDiskFull; ended != own || own && left != 49 || walks > 5 {
				t.Errorf("own %t: %v with %d left after %d walks", own, err, left, walks)
			}
		})
	}
}

package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"golang.org/x/sync/errgroup"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/backup"
)

const backupRounds = 3

// backedUp is a server with sleeping tenants, and a bucket in this process that has their first backup.
type backedUp struct {
	*node
	objects *s3mem.Backend
	s3      *httptest.Server
	plan    api.BackupPlan
}

func tenant(i int) api.Ref { return api.Ref{Service: "app", ID: fmt.Sprintf("i%06d", i)} }

func inParallel(count int, f func(int) error) error {
	var all errgroup.Group
	all.SetLimit(16)
	for i := range count {
		all.Go(func() error { return f(i) })
	}
	return all.Wait()
}

func (b *bench) withBackup(ctx context.Context, count, size int, measure func(*backedUp) error) error {
	n, err := b.startNode(ctx, service("app", []string{b.app}, "process")+fmt.Sprintf("max_instances = %d\n", count+10))
	if err != nil {
		return err
	}
	defer n.stop()
	u := &backedUp{node: n, objects: s3mem.New()}
	u.s3 = httptest.NewServer(gofakes3.New(u.objects).Server())
	defer u.s3.Close()
	key, err := backup.NewKey()
	if err := errors.Join(err, u.objects.CreateBucket("bench"), n.declare(ctx, count)); err != nil {
		return err
	}
	err = inParallel(count, func(i int) error { // only an instance that has run has data
		if err := n.visit(i); err != nil {
			return err
		}
		return errors.Join(n.fill(i, size), n.sleep(ctx, tenant(i)))
	})
	if err != nil {
		return err
	}
	u.plan = api.BackupPlan{
		To: "s3://bench", Endpoint: u.s3.URL, Schedule: api.BackupManual,
		Secrets: api.BackupSecrets{Key: key, AccessKey: rand.Text(), SecretKey: rand.Text()},
	}
	if _, err := n.client.PutBackupPlan(ctx, &u.plan, nil); err != nil {
		return err
	}
	if err := n.backUp(ctx, "first backup", count); err != nil {
		return err
	}
	return measure(u)
}

func (n *node) visit(i int) error {
	_, err := firstByte(n.addr(), tenant(i).ID+".app.localhost", "/")
	return err
}

func (n *node) tenantFile(i int) string { return filepath.Join(n.dataDir, "app", tenant(i).ID, "db") }

func (n *node) fill(i, size int) error {
	content := make([]byte, size)
	_, _ = rand.Read(content) // never fails
	return os.WriteFile(n.tenantFile(i), content, 0o600)
}

func (n *node) backUp(ctx context.Context, what string, count int) error {
	pid := n.cmd.Process.Pid
	start, cpu, before := time.Now(), cpuTime([]int{pid}), rss(pid)
	var made *api.Backup
	done := make(chan error, 1)
	go func() {
		var err error
		made, err = n.client.CreateBackup(ctx, api.BackupRequest{})
		done <- err
	}()
	peak := before
	for len(done) == 0 {
		time.Sleep(10 * time.Millisecond)
		peak = max(peak, rss(pid))
	}
	if err := <-done; err != nil {
		return err
	}
	if made.Problem != "" || made.Instances != count {
		return fmt.Errorf("back up %d instances: got %+v", count, made)
	}
	fmt.Printf("%s: %.1f s, %.1f s of CPU, %.1f MB sent, RSS %d + %d MB\n", what, time.Since(start).Seconds(),
		(cpuTime([]int{pid}) - cpu).Seconds(), float64(made.Sent)/1e6, before>>20, (peak-before)>>20)
	return nil
}

func benchBackup(ctx context.Context, b *bench) error {
	const size = 100_000
	count, changed := b.scaled(10_000), b.scaled(100)
	return b.withBackup(ctx, count, size, func(u *backedUp) error {
		for range backupRounds {
			if err := inParallel(changed, func(i int) error { return u.fill(i, size) }); err != nil {
				return err
			}
			u.halt(syscall.SIGTERM) // memory that an earlier backup has left would hide this one's
			if err := u.start(ctx); err != nil {
				return err
			}
			time.Sleep(3 * time.Second)
			if err := u.backUp(ctx, fmt.Sprintf("%d of %d changed (bar 10 s, 50 MB more)", changed, count), count); err != nil {
				return err
			}
		}
		return nil
	})
}

func benchRestore(ctx context.Context, b *bench) error {
	count := b.scaled(1000)
	return b.withBackup(ctx, count, 1_000_000, func(u *backedUp) error {
		var copied, restored, asked sample
		for range backupRounds {
			floor, err := u.download(filepath.Join(b.dir, "download"))
			if err != nil {
				return err
			}
			one, all, err := b.restore(ctx, u, count)
			if err != nil {
				return err
			}
			copied, restored, asked = append(copied, floor), append(restored, all), append(asked, one)
		}
		fmt.Printf("download %s\nrestore  %s: %.2f × (bar 1.5 ×)\nthe last tenant, asked for at once, answers after %s\n",
			copied, restored, float64(restored.median())/float64(copied.median()), asked)
		return nil
	})
}

// download copies every object to a file and syncs it. It decrypts and checks nothing.
func (u *backedUp) download(dir string) (time.Duration, error) {
	list, err := u.objects.ListBucket("bench", nil, gofakes3.ListBucketPage{})
	if err := errors.Join(err, os.Mkdir(dir, 0o700)); err != nil {
		return 0, err
	}
	c := http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}}
	defer c.CloseIdleConnections()
	start := time.Now()
	err = inParallel(len(list.Contents), func(i int) error {
		answer, err := c.Get(u.s3.URL + "/bench/" + list.Contents[i].Key)
		if err != nil {
			return err
		}
		defer answer.Body.Close() //nolint:errcheck // only read
		f, err := os.Create(filepath.Join(dir, strconv.Itoa(i)))
		if err != nil {
			return err
		}
		_, err = io.CopyN(f, answer.Body, list.Contents[i].Size)
		return errors.Join(err, f.Sync(), f.Close())
	})
	return time.Since(start), errors.Join(err, os.RemoveAll(dir))
}

// restore brings everything to a new server. It returns when one tenant answered, and when all had their data.
func (b *bench) restore(ctx context.Context, u *backedUp, count int) (one, all time.Duration, err error) {
	n, err := b.startNode(ctx, "")
	if err != nil {
		return 0, 0, err
	}
	defer n.stop()
	if _, err := n.client.PutBackupPlan(ctx, &u.plan, nil); err != nil {
		return 0, 0, err
	}
	start := time.Now()
	if _, err := n.client.Restore(ctx, api.RestoreRequest{}); err != nil {
		return 0, 0, err
	}
	if err := n.visit(count - 1); err != nil {
		return 0, 0, err
	}
	for one = time.Since(start); time.Since(start) < 5*time.Minute; time.Sleep(20 * time.Millisecond) {
		plan, err := n.client.BackupPlan(ctx)
		if err != nil {
			return 0, 0, err
		}
		if plan.Status.Restoring == 0 {
			fmt.Printf("restored with %.1f s of CPU\n", cpuTime([]int{n.cmd.Process.Pid}).Seconds())
			return one, time.Since(start), inParallel(count, func(i int) error { return sameContent(u.tenantFile(i), n.tenantFile(i)) })
		}
	}
	return 0, 0, fmt.Errorf("restore: it does not end:\n%s", n.output)
}

func sameContent(original, restored string) error {
	want, err := os.ReadFile(original)
	if err != nil {
		return err
	}
	got, err := os.ReadFile(restored)
	if err == nil && !bytes.Equal(got, want) {
		err = fmt.Errorf("%s differs from %s", restored, original)
	}
	return err
}

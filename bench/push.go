package main

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
)

// pushPackages make a node_modules of about 125 MB in 13,500 files.
var pushPackages = []string{
	"express@4.21.2", "typescript@5.7.3", "eslint@9.18.0", "webpack@5.97.1", "lodash@4.17.21",
	"date-fns@4.1.0", "react-dom@19.0.0", "prettier@3.4.2", "three@0.172.0",
}

// benchPush runs the real command against three servers, and rsync against one daemon. Both go through
// a relay that counts the bytes of both directions.
func benchPush(ctx context.Context, b *bench) error {
	for _, tool := range []string{"npm", "rsync"} {
		if _, err := exec.LookPath(tool); err != nil {
			fmt.Printf("%s is not installed: not measured\n", tool)
			return nil
		}
	}
	tree := filepath.Join(b.dir, "tree")
	install := append([]string{"install", "--prefix", tree, "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"}, pushPackages...)
	if out, err := exec.CommandContext(ctx, "npm", install...).CombinedOutput(); err != nil {
		return fmt.Errorf("install packages: %w\n%s", err, out)
	}
	f, err := b.startFleet(ctx, "")
	if err != nil {
		return err
	}
	defer f.stop()
	token, err := f.nodes[1].client.CreateToken(ctx, api.TokenRequest{Role: api.RoleAdmin})
	if err != nil {
		return err
	}
	daemon, stop, err := b.startRsync(ctx)
	if err != nil {
		return err
	}
	defer stop()
	ten, err := newSender(f.nodes[1].addr())
	if err != nil {
		return err
	}
	defer ten.close()
	ten.argv = []string{b.ten, "push", tree}
	ten.env = []string{"TENEMENT_SERVER=http://" + ten.relay.Addr().String(), "TENEMENT_TOKEN=" + token.Secret, "XDG_CACHE_HOME=" + b.dir}
	rsync, err := newSender(daemon)
	if err != nil {
		return err
	}
	defer rsync.close()
	rsync.argv = []string{"rsync", "-a", tree + "/", "rsync://" + rsync.relay.Addr().String() + "/bench/copy/"}
	return comparePushes(ctx, tree, ten, rsync, b.scaled(21))
}

func comparePushes(ctx context.Context, tree string, ten, rsync *sender, rounds int) error {
	files, size, packed, err := measureTree(tree)
	if err != nil {
		return err
	}
	for round := range 1 + rounds {
		changed := fmt.Appendf(nil, "module.exports = require('./lib/express'); // %s\n", strings.Repeat("x", round))
		if err := os.WriteFile(filepath.Join(tree, "node_modules/express/index.js"), changed, 0o600); err != nil {
			return err
		}
		if err := errors.Join(ten.send(ctx), rsync.send(ctx)); err != nil {
			return err
		}
	}
	fmt.Printf("tree: %.1f MB in %d files, %.1f MB as one tar.zst\n", float64(size)/1e6, files, float64(packed)/1e6)
	ratio := float64(ten.bytes[0]) / float64(packed)
	fmt.Printf("first push to three servers: %s, %.1f MB on the client's link, %.2f × the tar.zst; bar 1.3: %s\n",
		ms(ten.times[0]), float64(ten.bytes[0])/1e6, ratio, met(ratio <= 1.3))
	fmt.Printf("first rsync -a to one server: %s, %.1f MB\n", ms(rsync.times[0]), float64(rsync.bytes[0])/1e6)
	most := slices.Max(ten.bytes[1:])
	fmt.Printf("one file changed, ten push: %s, at most %d kB, %.2f %% of the tree; bar 1 %%: %s\n",
		ten.times[1:], most/1000, 100*float64(most)/float64(size), met(100*most <= size))
	fmt.Printf("one file changed, rsync -a: %s, at most %d kB\n", rsync.times[1:], slices.Max(rsync.bytes[1:])/1000)
	ratio = float64(ten.times[1:].median()) / float64(rsync.times[1:].median())
	fmt.Printf("ten push / rsync -a: %.2f; bar 1.5: %s\n", ratio, met(ratio <= 1.5))
	return nil
}

// measureTree also compresses the tree as one archive, at the level that chunks have.
func measureTree(tree string) (files int, size, packed int64, err error) {
	err = filepath.Walk(tree, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			files, size = files+1, size+info.Size()
		}
		return err
	})
	var count byteCount
	z, _ := zstd.NewWriter(&count) // only options can be wrong
	archive := tar.NewWriter(z)
	err = errors.Join(err, archive.AddFS(os.DirFS(tree)), archive.Close(), z.Close())
	return files, size, count.Load(), err
}

// startRsync serves an empty directory on loopback.
func (b *bench) startRsync(ctx context.Context) (addr string, stop func(), err error) {
	port, err := freePort()
	dir, file := filepath.Join(b.dir, "rsync"), filepath.Join(b.dir, "rsyncd.conf")
	config := "use chroot = no\nreverse lookup = no\nlog file = /dev/null\n[bench]\nread only = no\npath = " + dir + "\n"
	if os.Geteuid() == 0 {
		config += "uid = 0\ngid = 0\n"
	}
	if err := errors.Join(err, os.Mkdir(dir, 0o700), os.WriteFile(file, []byte(config), 0o600)); err != nil {
		return "", nil, err
	}
	cmd := exec.Command("rsync", "--daemon", "--no-detach", "--address=127.0.0.1", "--port="+strconv.Itoa(port), "--config="+file)
	if err := cmd.Start(); err != nil {
		return "", nil, fmt.Errorf("start rsync: %w", err)
	}
	addr, stop = "127.0.0.1:"+strconv.Itoa(port), func() { _, _ = cmd.Process.Kill(), cmd.Wait() }
	for try := 0; try < 1000 && within.Pause(ctx, 10*time.Millisecond); try++ {
		if conn, err := net.Dial("tcp", addr); err == nil {
			_ = conn.Close()
			return addr, stop, nil
		}
	}
	stop()
	return "", nil, errors.New("start rsync: it does not listen")
}

type byteCount struct{ atomic.Int64 }

// Write implements io.Writer.
func (c *byteCount) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}

// sender is a command that sends the tree, and its measurements.
type sender struct {
	argv, env []string
	relay     net.Listener
	relaying  sync.WaitGroup
	count     byteCount
	times     sample
	bytes     []int64
}

func newSender(server string) (s *sender, err error) {
	s = &sender{}
	if s.relay, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		return nil, err
	}
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, io.TeeReader(from, &s.count))
		_ = to.Close()
	}
	s.relaying.Go(func() {
		for {
			near, err := s.relay.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", server)
			if err != nil {
				_ = near.Close() // the command reports it
				continue
			}
			s.relaying.Go(func() { pass(far, near) })
			s.relaying.Go(func() { pass(near, far) })
		}
	})
	return s, nil
}

func (s *sender) close() {
	_ = s.relay.Close()
	s.relaying.Wait()
}

func (s *sender) send(ctx context.Context) error {
	syscall.Sync() // neither contender pays for the other's writes
	cmd := exec.CommandContext(ctx, s.argv[0], s.argv[1:]...)
	cmd.Env = append(os.Environ(), s.env...)
	start := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("run %s: %w\n%s", s.argv[0], err, out)
	}
	s.times, s.bytes = append(s.times, time.Since(start)), append(s.bytes, s.count.Swap(0))
	return nil
}

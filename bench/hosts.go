package main

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/secret"
	"github.com/tenement-fleet/tenement/consensus/snapshotfile"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/server"
)

// noAuthority is a directory at which nobody listens. No certificate of the section is due.
const noAuthority = "https://127.0.0.1:1/directory"

func certifiedHost(i int) string { return tenant(i).ID + ".app.bench.test" }

// benchHosts restarts two servers with as many instances in turns. One has a certificate for each.
func benchHosts(ctx context.Context, b *bench) error {
	count := b.scaled(10_000)
	port, err := freePort()
	if err != nil {
		return err
	}
	toml := service("app", []string{b.app}, "process") + fmt.Sprintf("max_instances = %d\n", count+10)
	var nodes []*node
	for _, env := range [][]string{nil, {"TENEMENT_TLS_ENABLED=true", "TENEMENT_TLS_PORT=" + strconv.Itoa(port)}} {
		n, err := b.startNode(ctx, toml, append(env, "TENEMENT_DOMAIN=bench.test")...)
		if err != nil {
			return err
		}
		defer n.stop()
		if err := errors.Join(n.declare(ctx, count), n.giveCertificates(ctx, count*len(nodes))); err != nil {
			return err
		}
		n.halt(syscall.SIGTERM)
		nodes = append(nodes, n)
	}
	var starts [2]sample
	var memory [2][]int64
	for range 5 {
		for i, n := range nodes {
			begin := time.Now()
			if err := n.start(ctx); err != nil {
				return err
			}
			starts[i] = append(starts[i], time.Since(begin))
			time.Sleep(3 * time.Second) // the leader's first plan
			memory[i] = append(memory[i], int64(rss(n.cmd.Process.Pid)>>20))
			n.halt(syscall.SIGTERM)
		}
	}
	without, with := slices.Sorted(slices.Values(memory[0]))[2], slices.Sorted(slices.Values(memory[1]))[2]
	fmt.Printf("start without %s\nstart with    %s: + %s (bar 1 s)\nRSS %d MB without, + %d MB with (bar 100 MB)\n",
		starts[0], starts[1], (starts[1].median() - starts[0].median()).Round(time.Millisecond), without, with-without)
	if err := errors.Join(nodes[1].start(ctx), inParallel(count, func(i int) error { return shakeHands(port, certifiedHost(i)) })); err != nil {
		return err
	}
	fmt.Printf("after a handshake with every host: + %d MB\n", int64(rss(nodes[1].cmd.Process.Pid)>>20)-without)
	return nil
}

func shakeHands(port int, host string) error {
	c, err := tls.Dial("tcp", "127.0.0.1:"+strconv.Itoa(port), &tls.Config{ServerName: host, InsecureSkipVerify: true}) //nolint:gosec // self-signed
	if err != nil {
		return err
	}
	return errors.Join(c.ConnectionState().PeerCertificates[0].VerifyHostname(host), c.Close())
}

// giveCertificates puts the records of package certificates into the state, by way of a snapshot.
func (n *node) giveCertificates(ctx context.Context, count int) error {
	if count > 0 {
		if _, err := n.client.PutACME(ctx, &api.ACME{Email: "ops@bench.test", Directory: noAuthority}, nil); err != nil {
			return err
		}
	}
	var file, text bytes.Buffer
	_, saveErr := n.client.SaveSnapshot(ctx, &file)
	header, v, readErr := snapshotfile.Read(&file)
	keys, err := secret.Load(server.SecretPath(n.dataDir))
	if err := errors.Join(saveErr, readErr, err); err != nil {
		return err
	}
	store := state.New()
	if _, err := v.WriteTo(&text); errors.Join(err, store.Restore(&text)) != nil {
		return errors.New("copy the state: it can't be read back")
	}
	for i := range count {
		name := "certificate/" + certifiedHost(i)
		record, err := certificateRecord(certifiedHost(i))
		sealed := keys.Seal(record, []byte("tenement sealed "+name))
		command, encodeErr := (&state.Command{Time: time.Now(), PutSealed: &state.PutSealed{Name: name, Value: sealed, SecretID: secret.SealedWith(sealed)}}).Encode()
		if _, applyErr := store.Apply(state.Entry(command)); errors.Join(err, encodeErr, applyErr) != nil {
			return errors.Join(err, encodeErr, applyErr)
		}
	}
	file.Reset()
	if _, err := snapshotfile.Write(&file, store.View(), header.Node, time.Now()); err != nil {
		return err
	}
	return n.client.RestoreSnapshot(ctx, &file, int64(file.Len()), false)
}

// certificateRecord has a chain of two certificates of 1 KB, as Let's Encrypt's are.
func certificateRecord(host string) ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	now := time.Now().UTC()
	c := &x509.Certificate{
		DNSNames: []string{host}, NotBefore: now, NotAfter: now.AddDate(0, 0, 90),
		ExtraExtensions: []pkix.Extension{{Id: []int{2, 999}, Value: make([]byte, 700)}},
	}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)
	text, textErr := json.Marshal(map[string]any{
		"names": c.DNSNames, "chain": [][]byte{der, der}, "key": keyDER, "directory": noAuthority, "issuer": "bench", "tries": []time.Time{now},
		"not_before": now, "not_after": c.NotAfter, "stored_at": now, "first_at": now, "renew_at": now.AddDate(0, 0, 60),
	})
	return text, errors.Join(err, keyErr, textErr)
}

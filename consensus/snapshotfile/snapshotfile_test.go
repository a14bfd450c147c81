package snapshotfile

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

func encode(t *testing.T, c *state.Command) []byte {
	t.Helper()
	b, err := c.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestSnapshotFile(t *testing.T) {
	store := state.New()
	commands := [][]byte{encode(t, &state.Command{InitCluster: &state.InitCluster{ClusterID: "11111111-1111-4111-8111-111111111111"}})}
	node := api.Node{ID: "22222222-2222-4222-8222-222222222222", Name: "a", StateVersion: state.StateVersion}
	node.SetDefaults()
	commands = append(commands, encode(t, &state.Command{DescribeNode: &state.DescribeNode{Node: node}}))
	for i := range 10 {
		commands = append(commands, encode(t, &state.Command{PutService: &state.PutService{Service: api.Service{Name: fmt.Sprintf("s%d", i), Command: "serve"}}}))
	}
	results, err := store.Apply(state.Entry(commands...))
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range results[0] {
		if r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	v := store.View()
	var file bytes.Buffer
	if _, err := Write(&file, v, "n1", time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	b := file.Bytes()
	h, read, err := Read(bytes.NewReader(b))
	if err != nil || read.Hash() != v.Hash() || h.Node != "n1" || h.Index != v.Index() || h.Index == 0 {
		t.Fatalf("got %+v %v", h, err)
	}
	for name, damaged := range map[string][]byte{
		"empty":        nil,
		"no line":      []byte("x"),
		"other format": []byte("{}\n"),
		"newer":        bytes.Replace(b, []byte(`"version":1`), []byte(`"version":9`), 1),
		"cut":          b[:len(b)-1],
		"cut early":    b[:len(b)/2],
		"longer":       append(bytes.Clone(b), 0),
	} {
		if _, _, err := Read(bytes.NewReader(damaged)); api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("%s: got %v", name, err)
		}
	}
	for i := range b {
		flipped := bytes.Clone(b)
		flipped[i] ^= 1
		if _, _, err := Read(bytes.NewReader(flipped)); err == nil {
			t.Fatalf("flipping a bit of byte %d is not noticed", i)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte(`{"format":"tenement snapshot","version":1}` + "\n"))
	f.Add([]byte("\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, _, err := Read(bytes.NewReader(b)); err == nil {
			t.Fatal("no checksum is guessed")
		}
	})
}

package replica

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"github.com/tenement-fleet/tenement/internal/sqlledger"
)

var (
	pictures  = flag.Int("pictures", 6, "pictures of a SQLite writer, for each kind of journal")
	writerDir = flag.String("writer", "", "be that writer, in this directory")
)

func TestPicturesOfASQLiteWriterOpen(t *testing.T) {
	for _, journal := range []string{"wal", "delete"} {
		t.Run(journal, func(t *testing.T) {
			if *writerDir != "" {
				writeForever(t, journal)
			}
			h, root := newHolder(t), newRoot(t)
			writer := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run", t.Name(), "-writer", root.Name())
			pipe, err := writer.StdoutPipe()
			check(t, err, writer.Start())
			t.Cleanup(func() { _ = writer.Wait() })
			commits := bufio.NewReaderSize(pipe, 1<<16)
			for range *pictures {
				var committed sqlledger.Head
				for first := true; first || commits.Buffered() > 0; first = false {
					_, err := fmt.Fscanln(commits, &committed.Entries, &committed.Sum)
					check(t, err)
				}
				restored := h.restore(h.capture(root, CaptureOptions{Still: func(ctx context.Context, f func(context.Context) error) error {
					stop(t, writer.Process)
					return errors.Join(f(ctx), writer.Process.Signal(syscall.SIGCONT))
				}}))
				ledger, err := sqlledger.Open(restored.Name(), journal)
				check(t, err)
				heads, err := ledger.Check()
				if check(t, err, ledger.Close(), os.RemoveAll(restored.Name())); !slices.Contains(heads, committed) {
					t.Fatalf("the picture lacks entry %d", committed.Entries)
				}
			}
		})
	}
}

// stop returns once all threads of a child have stopped.
func stop(t *testing.T, child *os.Process) {
	check(t, child.Signal(syscall.SIGSTOP))
	err := error(syscall.EINTR)
	for errors.Is(err, syscall.EINTR) {
		_, err = syscall.Wait4(child.Pid, nil, syscall.WUNTRACED, nil)
	}
	check(t, err)
}

func writeForever(t *testing.T, journal string) {
	ledger, err := sqlledger.Open(*writerDir, journal)
	for err == nil {
		var h sqlledger.Head
		if h, err = ledger.Add(); err == nil {
			_, err = fmt.Println(h.Entries, h.Sum)
		}
	}
	t.Fatal(err)
}

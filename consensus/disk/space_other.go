//go:build !linux

package disk

import (
	"math"
	"os"

	"github.com/tenement-fleet/tenement/api"
)

// freeSpace says there is plenty: servers run on Linux, other systems build the client.
func freeSpace(string) (api.Size, error) { return math.MaxInt64 / 2, nil }

func allocate(f *os.File, size int64) error { return fill(f, size) }

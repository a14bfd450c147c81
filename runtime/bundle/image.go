package bundle

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"time"
)

// The tree of an image has a directory for each architecture, with these two entries.
const (
	imageRoot   = "root"
	imageConfig = "image.json"
)

// MaxImageSettings bounds an [Image] as JSON, in bytes. Servers keep it in memory.
const MaxImageSettings = 256 << 10

// Image is an unpacked container image.
type Image struct {
	// Root is the directory that its programs see as /. Links in it may lead anywhere.
	Root string `json:"-"`

	Entrypoint []string `json:"entrypoint,omitempty"`
	Cmd        []string `json:"cmd,omitempty"`
	Env        []string `json:"env,omitempty"` // "NAME=value"
	Workdir    string   `json:"workdir,omitempty"`
	User       string   `json:"user,omitempty"`
	Ports      []int    `json:"ports,omitempty"` // the exposed TCP ports, in order
	Volumes    []string `json:"volumes,omitempty"`
	StopSignal string   `json:"stop_signal,omitempty"`
	// Owner is the user id that the layers give to the first volume that is not root's; 0 for none.
	Owner  int          `json:"owner,omitempty"`
	Health *ImageHealth `json:"health,omitempty"`
}

// ImageHealth is the HEALTHCHECK of an image. Zero values are unset.
type ImageHealth struct {
	Command     []string      `json:"command"` // a program and its arguments
	Interval    time.Duration `json:"interval,omitempty"`
	Timeout     time.Duration `json:"timeout,omitempty"`
	StartPeriod time.Duration `json:"start_period,omitempty"`
	Retries     int           `json:"retries,omitempty"`
}

// ErrArchitecture says that an image can't run on this machine, though it may on another.
var ErrArchitecture = errors.New("it has no files for " + runtime.GOARCH + ", the architecture of this server")

// OpenImage returns the image for this machine in the unpacked tree of a bundle.
func OpenImage(dir string) (*Image, error) {
	dir = filepath.Join(dir, runtime.GOARCH)
	text, err := os.ReadFile(filepath.Join(dir, imageConfig))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("open image: %w", ErrArchitecture)
	}
	img := &Image{Root: filepath.Join(dir, imageRoot)}
	if err == nil {
		err = json.Unmarshal(text, img)
	}
	if err != nil {
		return nil, fmt.Errorf("open image: %w", err)
	}
	return img, nil
}

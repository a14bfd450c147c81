// Package debug makes the archive of 'ten debug': files from all servers without their secrets.
package debug

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"text/tabwriter"
	"time"
)

// File is a file of the archive. [JSON], [Lines] and [Text] make one, and take the secrets out.
type File struct {
	Name  string `json:"name"`
	About string `json:"about"`
	Text  string `json:"text"`
	// Missing says why there is no text.
	Missing string `json:"missing,omitempty"`
}

// Failed returns the note that a file could not be made.
func Failed(name string, err error) File { return File{Name: name, Missing: cleanText(err.Error())} }

// Server is what a server has said about itself.
type Server struct {
	Name  string
	Files []File
	Err   error // why it has said nothing
}

// Archive is all that was collected.
type Archive struct {
	At      time.Time
	By      string // the server that has collected it, and its version
	Stale   bool   // that server has no leader
	Cluster []File
	Servers []Server
}

const leftOut = `Left out: tokens and hashes, the cluster's secret, the values of variables, the
arguments of commands, the credentials and paths of URLs, and what programs have
printed. ` + hidden + ` marks those places. The archive does hold names, host
names, addresses and paths. Read it before you pass it on.
`

// Write writes the archive as a .tar.gz with one directory.
func (a *Archive) Write(w io.Writer) error {
	zip := gzip.NewWriter(w)
	out := tar.NewWriter(zip)
	files := a.files()
	for _, f := range append([]File{{Name: "README.txt", Text: a.readme(files)}}, files...) {
		if f.Missing != "" {
			continue
		}
		head := &tar.Header{Name: a.Name() + "/" + f.Name, Mode: 0o600, Size: int64(len(f.Text)), ModTime: a.At.Truncate(time.Second)}
		err := out.WriteHeader(head)
		if err == nil {
			_, err = io.WriteString(out, f.Text)
		}
		if err != nil {
			return fmt.Errorf("write %s: %w", f.Name, err)
		}
	}
	return errors.Join(out.Close(), zip.Close())
}

// Name returns the name of the archive's directory.
func (a *Archive) Name() string { return "ten-debug-" + a.At.UTC().Format("20060102-150405") }

// files returns all files under their paths. No name of a peer's file leads out of its directory.
func (a *Archive) files() (all []File) {
	add := func(dir string, files []File) {
		for _, f := range files {
			f.Name = dir + path.Clean("/"+f.Name)
			all = append(all, f)
		}
	}
	add("cluster", a.Cluster)
	for _, s := range a.Servers {
		add("servers"+path.Clean("/"+s.Name), s.Files)
	}
	return all
}

func (a *Archive) readme(files []File) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Collected by 'ten debug' at %s through %s.\n", a.At.UTC().Format(time.RFC3339), a.By)
	if a.Stale {
		b.WriteString("That server had no leader: the files in cluster/ may be old.\n")
	}
	b.WriteString("\n" + leftOut + "\nServers\n")
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, s := range a.Servers {
		if s.Err != nil {
			fmt.Fprintf(table, "  %s\tDID NOT ANSWER: %s\n", s.Name, cleanText(s.Err.Error()))
		} else {
			fmt.Fprintf(table, "  %s\tanswered\n", s.Name)
		}
	}
	fmt.Fprint(table, "\nFiles\n")
	for _, f := range files {
		if f.Missing != "" {
			f.About = "not included: " + f.Missing
		}
		fmt.Fprintf(table, "  %s\t%s\n", f.Name, f.About)
	}
	_ = table.Flush() // a Builder takes everything
	return b.String()
}

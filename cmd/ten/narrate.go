package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api/client"
)

const (
	narrationPace = 5 * time.Second
	// quietTicks is how many ticks may pass without a line. Pipelines end jobs that are silent for long.
	quietTicks = 12
)

// tell writes a line for people to stderr, above the progress line. With --json the line is an
// object with the text under the given key.
func (a *app) tell(key, text string) {
	switch {
	case a.json:
		b, _ := json.Marshal(map[string]string{key: text}) // a text always encodes
		text = string(cleanJSON(b))
	case key == "progress":
		text = cleanLine(text)
	default:
		text = key + ": " + cleanLine(text)
	}
	if a.screen.err && a.waiting.Load() != nil {
		text = "\r\x1b[K" + text
	}
	a.note("%s", text)
}

// narrator reports the progress of a long call. A terminal shows it in the progress line. A log gets
// a line for each stage, and within a stage at most one in five seconds.
type narrator struct {
	app *app

	mu                   sync.Mutex
	stage, text, printed string
	quiet                int // ticks since the last line
}

// narrate is [app.call] with a narrator and without a time limit.
func (a *app) narrate(ctx context.Context, what string, f func(context.Context, *client.Client, *narrator) error) error {
	n := &narrator{app: a, text: what}
	if !a.screen.err {
		var wg sync.WaitGroup
		running, stop := context.WithCancel(ctx)
		defer wg.Wait()
		defer stop()
		wg.Go(func() { n.run(running) })
	}
	return a.call(ctx, what, noLimit, func(ctx context.Context, c *client.Client) error { return f(ctx, c, n) })
}

func (n *narrator) run(ctx context.Context) {
	ticks, stop := n.app.tick(narrationPace)
	defer stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks:
		}
		n.mu.Lock()
		if n.quiet++; n.text != n.printed || n.quiet >= quietTicks {
			n.print()
		}
		n.mu.Unlock()
	}
}

func (n *narrator) say(stage, text string) {
	if n.app.screen.err {
		n.app.remark(text)
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	begins := stage != n.stage
	if n.stage, n.text = stage, text; begins && text != n.printed {
		n.print()
	}
}

func (n *narrator) print() {
	n.printed, n.quiet = n.text, 0
	n.app.tell("progress", n.text)
}

// buildOutput shows the output of a build line by line.
type buildOutput struct {
	app  *app
	word string // begins each line
	line bytes.Buffer
}

// maxBuildLine bounds the memory for output without line ends.
const maxBuildLine = 16 << 10

func (o *buildOutput) Write(p []byte) (int, error) {
	for _, c := range p {
		ends := c == '\n' || c == '\r'
		if !ends {
			o.line.WriteByte(c)
		}
		if ends || o.line.Len() >= maxBuildLine {
			o.flush()
		}
	}
	return len(p), nil
}

func (o *buildOutput) flush() {
	if o.line.Len() > 0 {
		o.app.tell(o.word, o.line.String())
		o.line.Reset()
	}
}

// counted writes a number with its noun: "1 file", "2 files".
func counted(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

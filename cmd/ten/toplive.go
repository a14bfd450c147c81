package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
)

const (
	topEvery = 2 * time.Second
	// After topWait without an answer the screen says that its figures are old.
	topWait = 4 * time.Second

	// The alternate screen, without a cursor. Leaving it brings back what the terminal showed before.
	enterScreen = "\x1b[?1049h\x1b[?25l"
	leaveScreen = "\x1b[?25h\x1b[?1049l"

	keyInterrupt, keyEnd, keyEscape = 3, 4, 27
)

// topScreen is what 'ten top' shows.
type topScreen struct {
	service string
	order   topOrder
	usage   *api.Usage
	err     error // why usage is old
	colors  bool
}

type topAnswer struct {
	usage *api.Usage
	err   error
}

// topLive draws until the user ends it, or the server refuses the token.
func (a *app) topLive(ctx context.Context, s *topScreen) error {
	c, err := a.connect()
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer func() { cancel(); wg.Wait() }()
	answers := make(chan topAnswer)
	wg.Go(func() {
		for within.Pause(ctx, topEvery) {
			short, stop := context.WithTimeout(ctx, topWait)
			u, err := usageOf(short, c, s.service)
			stop()
			select {
			case answers <- topAnswer{u, err}:
			case <-ctx.Done():
			}
		}
	})
	keys := make(chan byte)
	var resized <-chan api.WindowSize
	if a.screen.in {
		var restore func()
		if resized, restore, err = lendTerminal(ctx, windowSize()); err != nil {
			return err
		}
		defer restore()
		go readKeys(ctx, a.stdin, keys) // a read of the terminal can't be interrupted: it ends with the process
	}
	fmt.Fprint(a.stdout, enterScreen)
	defer fmt.Fprint(a.stdout, leaveScreen)
	return a.drawTop(ctx, s, answers, keys, resized)
}

func (a *app) drawTop(ctx context.Context, s *topScreen, answers <-chan topAnswer, keys <-chan byte, resized <-chan api.WindowSize) error {
	for {
		// Each line is cleared before it is written: clearing after a full line would erase its last cell.
		lines := s.lines(windowSize(), a.zone)
		if err := a.printf("\x1b[H\x1b[K%s", strings.Join(lines, "\r\n\x1b[K")); err != nil {
			return err
		}
		select {
		case got := <-answers:
			if exitCode(got.err) == exitDenied {
				return got.err
			}
			if s.err = got.err; s.err == nil {
				s.usage = got.usage
			}
		case key, ok := <-keys:
			if !ok || !s.press(key) {
				return nil
			}
		case <-resized:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// readKeys passes on keys until the input ends. It drops the sequences of keys such as the arrows.
func readKeys(ctx context.Context, r io.Reader, keys chan<- byte) {
	defer close(keys)
	buf := make([]byte, 64)
	for {
		n, err := r.Read(buf)
		for _, key := range buf[:n] {
			if key == keyEscape {
				break
			}
			select {
			case keys <- key:
			case <-ctx.Done():
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// press reports whether to go on after a key.
func (s *topScreen) press(key byte) bool {
	letter := unicode.ToLower(rune(key))
	for _, o := range topOrders {
		if letter == rune(o.name[0]) {
			s.order = o
		}
	}
	return letter != 'q' && key != keyInterrupt && key != keyEnd
}

// lines returns a line for each row of the window.
func (s *topScreen) lines(size api.WindowSize, zone *time.Location) []string {
	u, width, height := s.usage, int(size.Columns), max(1, int(size.Rows))
	s.order.sort(u)
	var remarks []string
	if s.err != nil {
		remarks = append(remarks, "these figures are old, trying again: "+cleanText(shortly(s.err)))
	}
	if len(u.Silent) > 0 {
		remarks = append(remarks, silentText(u))
	}
	room := height - 3 - len(remarks) // without the first line, the keys and the instances' titles
	servers := max(0, min(len(u.Nodes), room/2-1))
	if servers > 0 {
		room -= servers + 2
	}
	instances := max(0, min(len(u.Instances), room))

	head := fmt.Sprintf("%s  %d of %d instances by %s", u.At.In(zone).Format(time.TimeOnly), instances, len(u.Instances), s.order.name)
	if servers < len(u.Nodes) {
		head += fmt.Sprintf(", %d of %d servers", servers, len(u.Nodes))
	}
	lines := []string{paint(fit(head, width), styleBold, s.colors)}
	for _, text := range remarks {
		lines = append(lines, paint(fit(text, width), styleYellow, s.colors))
	}
	var tables strings.Builder
	_ = writeTop(&tables, u, servers, instances, width, s.colors) // a builder takes everything
	lines = append(lines, strings.Split(tables.String(), "\n")...)
	lines = append(lines, make([]string, height)...)[:height]
	if height > 2 {
		lines[height-1] = paint(fit("sort: c cpu  m memory  d disk  r requests  e errors  n name    q quit", width), styleDim, s.colors)
	}
	return lines
}

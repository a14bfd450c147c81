package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	appHost = "x.app.localhost"
	// The sizes of the answers' bodies.
	smallAnswer, mediumAnswer, largeAnswer = 13, 100_000, 10_000_000
	smallBuffer                            = 1024
	proxyRounds                            = 7
)

// way is how requests reach the backend.
type way int

const (
	plain way = iota
	overTLS
	twoServers
)

// row is a line of the table.
type row struct {
	name, what string
	way        way
	exchange   exchange
	meter      meter
	bar        float64 // times nginx; 0: none
}

func rows() []row {
	small := get(smallAnswer)
	return []row{
		{"get", "small GET", plain, small, perRequest, 1.15},
		{"tls", "small GET over TLS", overTLS, small, perRequest, 1.0},
		{"post", "3-byte POST", plain, post(smallAnswer), perRequest, 1.4},
		{"100k", "100 KB", plain, get(mediumAnswer), perRequest, 0.75},
		{"10m", "10 MB", plain, get(largeAnswer), perRequest, 0.3},
		{"hop", "through a second server, sum of both", twoServers, small, perRequest, 1.4},
		{"handshake", "new TLS connection with one request", overTLS, small, perConnection, 0},
		{"p99", "10,000 requests/s: p99 of latency", plain, small, pacedP99, 1.2},
	}
}

// proxyFlags are the flags of the section proxy.
type proxyFlags struct {
	rows, rivals string // names, with commas
	other        string // another ten binary
	workers      int
	stock        bool // nginx keeps its default buffers
	span         time.Duration
}

// target is a running proxy: how it is reached and which processes it is.
type target struct {
	addr string
	tls  *tls.Config // or nil
	pids []int
	open []*caller // the connections of perRequest
	stop func()
}

func (t *target) answers(ctx context.Context) error {
	c, err := t.call(ctx, nil, smallBuffer, get(smallAnswer))
	if err == nil {
		_ = c.Close()
	}
	return err
}

// column is a proxy of the table. The last column is ten.
type column struct {
	name  string
	start func(ctx context.Context, s site, how way) (*target, error)
}

// benchProxy prints the table of proxies side by side, in Markdown.
func benchProxy(ctx context.Context, b *bench) error {
	chosen, err := pick("-rows", b.proxy.rows, rows(), func(r row) string { return r.name })
	if err != nil {
		return err
	}
	columns, err := b.columns(ctx)
	if err != nil {
		return err
	}
	backend, _, err := startBare("/", []string{b.backend}, b.dir)
	if err != nil {
		return err
	}
	defer backend.stop()
	s := site{dir: b.dir, upstream: backend.addr, workers: b.proxy.workers, stock: b.proxy.stock}
	if slices.ContainsFunc(chosen, func(r row) bool { return r.way != plain }) {
		if s.pem, s.cipher, err = b.copyTLS(ctx); err != nil {
			return err
		}
	}
	fmt.Print(when(s.stock, "nginx has its default buffers\n"))
	fmt.Printf("\nWorkers: %d. Connections: %d. Rounds: %d of %s, in turns. A cell has the µs of CPU time a request, then the ratio to nginx\n"+
		"in the same round. Both are medians, with the least and the most.\n\n| load |", s.workers, loadConns, b.scaled(proxyRounds), b.proxy.span)
	for _, c := range columns {
		fmt.Printf(" %s |", c.name)
	}
	fmt.Printf(" bar |\n|%s\n", strings.Repeat(" --- |", len(columns)+2))
	for _, r := range chosen {
		figures, err := b.runRow(ctx, r, columns, s)
		if err != nil {
			return fmt.Errorf("row %s: %w", r.name, err)
		}
		fmt.Println(r.format(columns, figures))
	}
	if last := chosen[len(chosen)-1]; last.name == "p99" {
		floor := column{"the backend", func(context.Context, site, way) (*target, error) {
			return &target{addr: backend.addr, stop: func() {}}, nil
		}}
		figures, err := b.runRow(ctx, last, []column{floor}, s)
		if err != nil {
			return fmt.Errorf("row %s: %w", last.name, err)
		}
		fmt.Printf("\nWithout a proxy, the p99 is %s.\n", spread(figures[0], "µs"))
	}
	return nil
}

// pick returns the items that a flag's value names, in their own order. The value "all" names every item.
func pick[T any](flag, value string, items []T, name func(T) string) ([]T, error) {
	if value == "all" {
		return items, nil
	}
	var known []string
	for _, item := range items {
		known = append(known, name(item))
	}
	names := strings.Split(value, ",")
	for _, n := range names {
		if !slices.Contains(known, n) {
			return nil, fmt.Errorf("read %s: %q is unknown; give all, or some of %s", flag, n, strings.Join(known, ","))
		}
	}
	return slices.DeleteFunc(items, func(item T) bool { return !slices.Contains(names, name(item)) }), nil
}

// columns returns the chosen proxies that are installed, and prints their versions.
func (b *bench) columns(ctx context.Context) (columns []column, err error) {
	const laneOff = "nolane"
	chosen, err := pick("-rivals", b.proxy.rivals, append(rivals(), rival{program: laneOff}), func(r rival) string { return r.program })
	if err != nil {
		return nil, err
	}
	for _, r := range chosen {
		if r.program == laneOff {
			columns = append(columns, b.tenColumn("`ten`, lane off", b.ten, false))
		} else if version, err := r.describe(ctx); err != nil {
			fmt.Printf("%s is left out: %v\n", r.name, err)
		} else {
			fmt.Println(version)
			columns = append(columns, column{r.name, r.start})
		}
	}
	if b.proxy.other != "" {
		columns = append(columns, b.tenColumn("other `ten`", b.proxy.other, true))
	}
	return append(columns, b.tenColumn("`ten`", b.ten, true)), nil
}

// tenColumn is a ten binary. It starts the backend's program itself, as its instance.
func (b *bench) tenColumn(name, binary string, lane bool) column {
	own := *b
	own.ten = binary
	env := []string{"TENEMENT_FAST_LANE=" + strconv.FormatBool(lane), "GOMAXPROCS=" + strconv.Itoa(b.proxy.workers)}
	return column{name, func(ctx context.Context, _ site, how way) (*target, error) {
		if how == twoServers {
			return own.startThrough(ctx, env)
		}
		return own.startTen(ctx, how, env...)
	}}
}

// backendTable declares bench/backend as service app; its instances never sleep by themselves.
func (b *bench) backendTable() string {
	return service("app", []string{b.backend}, "process") + "idle_timeout = 0\n"
}

// startTen starts one server, and returns when its program is awake and the work of its start is done.
func (b *bench) startTen(ctx context.Context, how way, env ...string) (*target, error) {
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	if how == overTLS {
		env = append(slices.Clip(env), "TENEMENT_TLS_PORT="+strconv.Itoa(port))
	}
	n, err := b.startNode(ctx, b.backendTable(), append(slices.Clip(env), "TENEMENT_BIND=127.0.0.1")...)
	if err != nil {
		return nil, err
	}
	t := &target{addr: n.addr(), pids: []int{n.cmd.Process.Pid}, stop: n.stop}
	if how == overTLS {
		t.addr, t.tls = "127.0.0.1:"+strconv.Itoa(port), loadTLS()
	}
	if err := t.settle(ctx); err != nil {
		t.stop()
		return nil, err
	}
	return t, nil
}

// settle waits until a server answers and is idle. A server with a TLS port first packs the Terraform
// provider, which takes a second of CPU time.
func (t *target) settle(ctx context.Context) error {
	if err := poll(ctx, patience, func() error { return t.answers(ctx) }); err != nil {
		return err
	}
	return poll(ctx, patience, func() error {
		const span = 200 * time.Millisecond
		before := cpuTime(t.pids)
		time.Sleep(span)
		if used := cpuTime(t.pids) - before; used > span/20 {
			return fmt.Errorf("the server uses %s of CPU time in %s without load", used, span)
		}
		return nil
	})
}

// runRow starts the proxies anew and measures them in turns. It returns each column's figures by round.
func (b *bench) runRow(ctx context.Context, r row, columns []column, s site) ([][]float64, error) {
	var targets []*target
	for _, c := range columns {
		t, err := c.start(ctx, s, r.way)
		if err != nil {
			return nil, fmt.Errorf("start %s: %w", c.name, err)
		}
		defer func() { hangUp(t.open); t.stop() }()
		targets = append(targets, t)
	}
	if err := alikeTLS(columns, targets); err != nil {
		return nil, err
	}
	figures := make([][]float64, len(columns))
	for round := range 1 + b.scaled(proxyRounds) {
		for turn := range columns {
			i := (round + turn) % len(columns) // each round begins with another
			figure, err := r.meter(ctx, targets[i], r.exchange, b.proxy.span)
			if err := cmp.Or(ctx.Err(), err); err != nil {
				return nil, fmt.Errorf("load %s: %w", columns[i].name, err)
			}
			if round > 0 { // the first round warms up
				figures[i] = append(figures[i], figure)
			}
		}
	}
	return figures, nil
}

// format returns the row in Markdown.
func (r row) format(columns []column, figures [][]float64) string {
	cells, verdict := []string{r.what}, "–"
	for i := range columns {
		cell := spread(figures[i], "µs")
		if i > 0 && columns[0].name == "nginx" {
			ratios := slices.Clone(figures[i])
			for round := range ratios {
				ratios[round] /= figures[0][round]
			}
			cell += ": " + spread(ratios, "×")
			if i == len(columns)-1 && r.bar > 0 {
				verdict = fmt.Sprintf("%.2f ×: %s", r.bar, met(middle(ratios) <= r.bar))
			}
		}
		cells = append(cells, cell)
	}
	return "| " + strings.Join(append(cells, verdict), " | ") + " |"
}

// spread returns the median, the least and the most, with about three digits.
func spread(v []float64, unit string) string {
	median, decimals := middle(v), 0
	if median < 10 {
		decimals = 2
	} else if median < 100 {
		decimals = 1
	}
	return fmt.Sprintf("%.*f %s (%.*f–%.*f)", decimals, median, unit, decimals, slices.Min(v), decimals, slices.Max(v))
}

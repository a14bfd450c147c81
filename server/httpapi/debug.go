package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/auth"
	"github.com/tenement-fleet/tenement/server/debug"
)

// The GET routes whose answers go into the archive of 'ten debug': as the collecting server gives them,
// and as each server does. A route must answer JSON and have no parameter in its path.
var (
	clusterRoutes = []string{
		"/api/cluster", "/api/services", "/api/instances", "/api/fleets", "/api/routes", "/api/jobs", "/api/storage/replicas",
		"/api/backup", "/api/secret", "/api/usage", "/api/alerts", "/api/alerts/receivers", "/api/history?limit=10000",
	}
	serverRoutes = []string{"/api/node", "/api/telemetry", "/api/tls/status"}
)

// routeWait bounds the wait for one of those routes.
const routeWait = 5 * time.Second

const mediaGzip = "application/gzip"

func (s *Server) serveDebug(c *call) error {
	a := &debug.Archive{At: c.begun, By: "ten " + s.cfg.Version}
	c.w.Header().Set("Content-Type", mediaGzip)
	if c.r.Method == http.MethodHead {
		return nil
	}
	leave, err := s.queries.take(c.ctx, c.principal, queryTurn)
	if err != nil {
		return err
	}
	defer leave()
	if n, ok := c.view.Node(s.cfg.NodeID); ok {
		a.By = n.Name + ", " + a.By
	}
	_, a.Stale = s.cfg.Stale()
	var health debug.File
	var wg sync.WaitGroup
	wg.Go(func() { a.Servers = s.cfg.History.Debug(c.ctx) })
	wg.Go(func() { health = debug.JSON("health.json", "What is not well", s.health.get(s)) })
	a.Cluster = s.debugFiles(c.ctx, clusterRoutes)
	wg.Wait()
	a.Cluster = slices.Insert(a.Cluster, 0, health)
	for _, one := range a.Servers {
		if one.Err != nil {
			c.w.Header().Add(api.HeaderSilent, one.Name)
		}
	}
	c.w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", a.Name()+".tar.gz"))
	w := newDeadlineWriter(c.w)
	if err := a.Write(w); err != nil {
		panic(http.ErrAbortHandler) // the client must see that the answer is incomplete
	}
	w.done()
	return nil
}

// DebugFiles returns what the API says about this server, for the archive of 'ten debug'.
func (s *Server) DebugFiles(ctx context.Context) []debug.File { return s.debugFiles(ctx, serverRoutes) }

func (s *Server) debugFiles(ctx context.Context, routes []string) []debug.File {
	ctx, cancel := context.WithTimeout(ctx, routeWait)
	defer cancel()
	files := make([]debug.File, len(routes))
	var wg sync.WaitGroup
	for i, route := range routes {
		wg.Go(func() {
			path, _, _ := strings.Cut(route, "?")
			name := strings.ReplaceAll(strings.TrimPrefix(path, "/api/"), "/", "-") + ".json"
			if about, answer, err := s.getAsAdmin(ctx, route); err != nil {
				files[i] = debug.Failed(name, err)
			} else {
				files[i] = debug.JSON(name, about, answer)
			}
		})
	}
	wg.Wait()
	return files
}

// getAsAdmin runs a GET route without a connection. It returns what the route is about, and its answer.
func (s *Server) getAsAdmin(ctx context.Context, route string) (about string, _ json.RawMessage, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, route, nil)
	if err != nil {
		return "", nil, err
	}
	i := slices.IndexFunc(s.rows, func(e endpoint) bool { return e.method == r.Method && e.path == r.URL.Path })
	if i < 0 {
		return "", nil, fmt.Errorf("get %s: there is no such route", route)
	}
	e, body := &s.rows[i], &bufferedAnswer{header: http.Header{}}
	c := &call{
		ctx: ctx, principal: auth.Principal{Role: api.RoleAdmin}, begun: s.cfg.Now(), view: s.cfg.Cluster.View(),
		w: echo.NewResponse(body, s.echo), r: r,
	}
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("get %s: %v", route, v)
		}
	}()
	if c.args, err = parseArgs(r, e.params); err != nil {
		return "", nil, err
	}
	answer, err := e.run(s, c)
	if err == nil && e.media == "" {
		err = writeAnswer(c.w, e.status, answer)
	}
	return e.about, body.Bytes(), err
}

// bufferedAnswer is an [http.ResponseWriter] that keeps the body.
type bufferedAnswer struct {
	bytes.Buffer
	header http.Header
}

func (b *bufferedAnswer) Header() http.Header { return b.header }
func (*bufferedAnswer) WriteHeader(int)       {}

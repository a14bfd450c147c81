package httpapi

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/auth"
)

// handler is what an endpoint does, and the types that it takes and gives. The OpenAPI document
// is made from these types, so it always matches the code.
type handler struct {
	req, resp    reflect.Type // nil: none
	fields       []jsonField  // of req
	media        string       // of the answer; "" for JSON
	takes        string       // media type of the body of an endpoint that reads it by itself
	dry          bool         // changes nothing, whatever the method
	status       int          // of success; 0 for 200, or 204 when there is no resp
	bodyOptional bool
	run          func(*Server, *call) (any, error)
}

// none is the answer of an endpoint without a body.
type none struct{}

// answerOf boxes what a method returned; a nil pointer becomes none.
func answerOf[Resp any](resp Resp, err error) (any, error) {
	if v := reflect.ValueOf(resp); err != nil || v.Kind() == reflect.Pointer && v.IsNil() {
		return none{}, err
	}
	return resp, nil
}

// read makes a handler of a method that takes no body.
func read[Resp any](h func(*Server, *call) (Resp, error)) handler {
	return handler{resp: reflect.TypeFor[Resp](), run: func(s *Server, c *call) (any, error) { return answerOf(h(s, c)) }}
}

// write makes a handler of a method that takes a body.
func write[Req, Resp any](h func(*Server, *call, *Req) (Resp, error)) handler {
	return handler{
		req: reflect.TypeFor[Req](), resp: reflect.TypeFor[Resp](), fields: fieldsOf(reflect.TypeFor[Req]()),
		run: func(s *Server, c *call) (any, error) { return answerOf(h(s, c, c.body.(*Req))) },
	}
}

// raw makes a handler of a method that writes its answer itself.
func raw(media string, h func(*Server, *call) error) handler {
	return handler{media: media, run: func(s *Server, c *call) (any, error) { return none{}, h(s, c) }}
}

// act makes a handler of a method that takes no body and answers nothing.
func act(h func(*Server, *call) error) handler { return raw("", h) }

// stream makes a handler of a method that sends server-sent events, each of type T.
func stream[T any](h func(*Server, *call) error) handler {
	return answering[T](raw(mediaSSE, h))
}

// answering names the type that a raw handler answers with.
func answering[T any](h handler) handler { h.resp = reflect.TypeFor[T](); return h }

func optional(h handler) handler { h.bodyOptional = true; return h }
func created(h handler) handler  { h.status = http.StatusCreated; return h }
func accepted(h handler) handler { h.status = http.StatusAccepted; return h }
func dry(h handler) handler      { h.dry = true; return h }

func taking(media string, h handler) handler { h.takes = media; return h }

// call is one request on its way through its endpoint.
type call struct {
	ctx       context.Context
	principal auth.Principal
	begun     time.Time
	view      View     // the state that the answer is made from
	ref       api.Ref  // {instance} or {fleet}
	name      string   // {name}, {node} or {id}; of several parameters the last
	path      []string // all parameters, in their order
	args      args
	body      any
	object    string // the object of the request, for the audit log
	details   []any  // further keys and values for the audit log
	dialect   dialect

	w *echo.Response
	r *http.Request
}

// serve takes a request through the steps that every endpoint shares.
func (s *Server) serve(e *endpoint, ec echo.Context) (err error) {
	c := &call{ctx: ec.Request().Context(), w: ec.Response(), r: ec.Request(), begun: s.cfg.Now(), view: s.cfg.Cluster.View()}
	defer func() {
		if v := recover(); v != nil {
			err = s.panicked(v, c)
		}
		if e.mutates() {
			s.audit(e, c, err)
		}
	}()
	c.dialect = dialectOf(ec)
	pathErr := c.parsePath(ec)
	if e.access != auth.AccessPublic {
		if c.principal, err = s.auth.Authenticate(c.r); err != nil {
			return err
		}
	}
	if err := auth.Allow(c.principal, e.access, c.ref.ID); err != nil {
		return err
	}
	if pathErr != nil {
		return pathErr
	}
	if c.args, err = parseArgs(c.r, e.params); err != nil {
		return err
	}
	if e.blocks() {
		if err := s.chooseView(c); err != nil {
			return err
		}
	}
	s.setIndex(c)
	if e.req != nil {
		c.body = reflect.New(e.req).Interface()
		if err := readBody(c.w, c.r, c.body, e.fields, e.bodyOptional); err != nil {
			return err
		}
	}
	if e.method != http.MethodGet || e.upgrades() {
		c.ctx = s.cfg.AsCaller(c.ctx, c.principal)
		c.view = s.surelyView(c.ctx, c, e)
	}
	answer, err := e.run(s, c)
	if e.mutates() {
		if c.view = s.cfg.Cluster.View(); err == nil {
			s.cfg.Routed(c.ctx, c.view.Index())
		}
	}
	if !c.w.Committed {
		s.setIndex(c)
	}
	if err != nil {
		return s.addLeaderHint(err)
	}
	if e.media != "" {
		return nil
	}
	return writeAnswer(c.w, e.status, s.inDialect(e, c, answer))
}

// parsePath reads the path's parameters.
func (c *call) parsePath(ec echo.Context) error {
	c.object = c.r.URL.Path
	for i, kind := range ec.ParamNames() {
		value := ec.ParamValues()[i]
		if c.r.URL.RawPath != "" { // the router matched the escaped path
			var err error
			if value, err = url.PathUnescape(value); err != nil {
				return &api.FieldError{Field: kind, Got: value, Want: "a well-formed path"}
			}
		}
		c.object = value
		c.path = append(c.path, value)
		switch kind {
		case "instance", "fleet":
			ref, err := api.ParseRef(value)
			if err != nil {
				if kind == "fleet" {
					return &api.FieldError{Field: kind, Got: clip(value), Want: "service:name"}
				}
				return err
			}
			c.ref = ref
		case "name":
			if !api.ValidName(value) {
				return &api.FieldError{Field: kind, Got: value, Want: wantName}
			}
			c.name = value
		default:
			c.name = value
		}
	}
	return nil
}

// setIndex sets the headers that name the state of the answer, and whether it may be stale.
func (s *Server) setIndex(c *call) {
	h := c.w.Header()
	h.Set(api.HeaderIndex, uintText(c.view.Index()))
	asOf, stale := s.cfg.Stale()
	if !stale {
		return
	}
	h.Set(api.HeaderStale, "true")
	if !asOf.IsZero() {
		h.Set(api.HeaderAsOf, asOf.UTC().Format(time.RFC3339))
	}
}

const (
	defaultWait = 5 * time.Minute
	maxWait     = 10 * time.Minute
)

// chooseView sets the view that the answer is made from: with ?consistent one that the leader has
// confirmed, with ?index a later one.
func (s *Server) chooseView(c *call) (err error) {
	if c.args.flag("consistent") {
		if c.view, err = s.cfg.Consistent(c.ctx); err != nil {
			return s.addLeaderHint(err)
		}
	}
	return s.waitIndex(c)
}

// addLeaderHint says what still works, and what to do, in an error that a missing leader causes.
func (s *Server) addLeaderHint(err error) error {
	if _, stale := s.cfg.Stale(); api.CodeOf(err) != api.CodeUnavailable || !stale {
		return err
	}
	e := api.Errorf(api.CodeUnavailable, "%w; instances run on and what this node knows can be read without ?consistent, "+
		"but nothing can be changed: 'ten nodes' shows which servers are missing", err)
	e.RetryAfter = api.Seconds(1)
	if cause, ok := errors.AsType[*api.Error](err); ok && cause.RetryAfter > 0 {
		e.RetryAfter = cause.RetryAfter
	}
	return e
}

// waitIndex answers a blocking query: it returns once the state's index is greater than
// ?index, ?wait has passed, or the server shuts down.
func (s *Server) waitIndex(c *call) error {
	wait := defaultWait
	if c.args.has("wait") {
		wait = c.args.duration("wait")
		switch {
		case !c.args.has("index"):
			return &api.FieldError{Field: "wait", Got: c.args.text("wait"), Want: "index beside it"}
		case wait < 0 || wait > maxWait:
			return &api.FieldError{Field: "wait", Got: c.args.text("wait"), Want: "a duration from 0s to 10m"}
		}
	}
	index := c.args.uint("index")
	if !c.args.has("index") || c.view.Index() > index {
		return nil
	}
	release, err := s.streams.take(c.ctx, c.principal, 0)
	if err != nil {
		return err
	}
	defer release()
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for waiting := true; waiting && c.view.Index() <= index; {
		select {
		case <-c.view.Changed():
		case <-timer.C:
			waiting = false
		case <-s.closing.Done():
			waiting = false
		case <-c.ctx.Done():
			return c.ctx.Err()
		}
		c.view = s.cfg.Cluster.View()
	}
	return s.stillValid(c)
}

// stillValid refuses a call whose token was revoked while it waited.
func (s *Server) stillValid(c *call) error {
	if !s.auth.Valid(c.principal) {
		return api.Errorf(api.CodeUnauthenticated, "token was revoked or has expired")
	}
	return nil
}

// The audit log records only so many attempts of callers who may change nothing: such attempts cost
// them nothing, and must not fill the disk.
const (
	refusedRate  = 1 // lines a second
	refusedBurst = 100
)

// maxObject is how much of an object's name is recorded; ours are shorter.
const maxObject = 200

// audit records a mutation and its result.
func (s *Server) audit(e *endpoint, c *call, err error) {
	if c.principal.Role != api.RoleAdmin && !s.refused.Allow() {
		s.seen.unlogged.Inc()
		return
	}
	result := resultOK
	if err != nil {
		result = string(toError(err).Code)
	}
	s.logAudit(c, e.name, result)
	if err == nil {
		s.recordAction(e, c)
	}
}

// The results in the audit log that are no error's code.
const (
	resultOK      = "ok"
	resultStarted = "started"
)

func (s *Server) logAudit(c *call, action, result string) {
	level := slog.LevelWarn
	if result == resultOK || result == resultStarted {
		level = slog.LevelInfo
	}
	s.cfg.Logger.Log(context.WithoutCancel(c.ctx), level, "audit", append([]any{
		"actor", c.principal.Actor(), "token", c.principal.TokenID, "remote", c.principal.Remote,
		"action", action, "object", clipTo(c.object, maxObject), "result", result, "index", c.view.Index(),
	}, c.details...)...)
}

// echoPath turns /a/{b} into echo's /a/:b.
func echoPath(p string) string { return strings.NewReplacer("{", ":", "}", "").Replace(p) }

// Package httpapi is the HTTP JSON door: queries, batches, schema, ring, health, metrics, and the OpenAPI document that
// describes them. It may import query, query/cql, query/client/load, query/formats, vnodes/base/fault, vnodes/schema, vnodes/types, query/wire and coordinator/consistency. Start reading
// at Server.
package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/exec"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/server/connlimit"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/query/server/ingest"
	"github.com/nodedb/nodedb/query/server/pgwire"
	"github.com/nodedb/nodedb/query/server/prometheus"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Engine is what the door needs of *query.Engine. Errors are *wire.Error.
type Engine interface {
	Query(ctx context.Context, s *query.Session, cql string, p *query.Params) (*query.Result, error)
	RunBuilt(ctx context.Context, s *query.Session, st cql.Statement, p *query.Params) (*query.Result, error)
	Type(ctx context.Context, m *budget.Meter, s *query.Session, cql string, values query.JSONValues) (query.Typed, error)
	Batch(ctx context.Context, s *query.Session, kind query.BatchKind, sts []query.BatchStatement, p *query.Params) (*query.Result, error)
	Again(ctx context.Context, language query.Language, cql, keyspace string) (exec.Again, error)
	Allow(ctx context.Context, s *query.Session, cql string) error
	AllowLoad(s *query.Session, keyspace, table string, create bool) error
	Abandon(pageState []byte)
}

// Options of New. Zero limits take the defaults.
type Options struct {
	Engine Engine
	// Scheduler admits requests; nil: none waits.
	Scheduler *sched.Scheduler
	// OpenSession opens the session of a request that names a database; nil: such requests are refused.
	OpenSession func(database string) *pgwire.Session
	// Catalog gives the newest schema, for /v1/schema.
	Catalog func() *schema.Catalog
	// Ring describes the cluster, for /v1/ring; what `status --json` prints.
	Ring func(context.Context) (ringstatus.Ring, error)
	// Ready says why the node can't answer queries yet; nil (the error or the function): it can.
	Ready func() error
	// Copies counts the nodes of each datacenter that can store answers (repeat.go); nil: keyed requests are refused.
	Copies func() map[string]int
	// Stamp is the cluster's clock, µs. Required with Copies.
	Stamp func() int64
	// Metrics answers /metrics.
	Metrics http.Handler
	// Requests records the requests that run statements; nil: they are not recorded.
	Requests *metrics.Requests
	// Console answers / and /console/{file}; nil: there is none.
	Console http.HandlerFunc
	// Names are those that requests may call the server by, beside IP addresses and localhost; nil: any.
	Names []string
	// Origins are those whose web pages may call the server, spelled as in the header Origin.
	Origins []string
	// Authenticate checks a login from an address and gives the role; nil: nobody is asked. Superuser, required with it, says who may use the routes of administrators.
	Authenticate func(ctx context.Context, from, user, password string) (*query.Login, error)
	Superuser    func(role string) bool
	// Bearer gives a token's login, and Certified that of a connection, or nil; nil: there are none.
	Bearer    func(from, token string) (*query.Login, error)
	Certified func(net.Conn) *query.Login
	// RequireTLS, if not empty, is the answer to a request without TLS. Only /livez and /readyz are served then.
	RequireTLS string
	// Administered hears of the requests that only administrators may make, also of refused ones; nil: nobody does.
	Administered func(client, role, request string, refused error)
	// Loader loads uploads; nil: their route is left out.
	Loader Loader
	// Spool creates the temporary files of uploads; nil: uploads that need one are refused.
	Spool formats.Spool
	// Ingest takes the points of line protocol and remote write; nil: their routes are left out.
	Ingest *ingest.Service
	// PromQL reads the tables of remote write. It is required with Ingest.
	PromQL prometheus.Engine
	// Changes opens change logs; nil: their route is left out.
	Changes ChangeLogs
	// Registry gets the metrics of that route; nil: there are none.
	Registry *metrics.Registry
	// Undo reverses changes; nil: its routes are left out.
	Undo Undoer
	// Extra are further routes.
	Extra  []Extra
	Logger *slog.Logger
	// Memory gives each request its account; nil: requests have no limit.
	Memory *budget.Pool

	// Consistency of requests that name none. Default LOCAL_QUORUM.
	Consistency consistency.Level
	// MaxBody bounds a request's body, in bytes. Default 16 MiB.
	MaxBody int64
	// MaxSpool bounds the temporary files of all uploads together, in bytes. Default 32 GiB.
	MaxSpool int64
	// MaxConcurrent bounds the queries and batches that run at a time; beyond it they are answered 503 at once. Default
	// 256.
	MaxConcurrent int
	// Connections bounds the open connections. Default 4096.
	Connections *connlimit.Limit
	// HeaderTimeout and BodyTimeout bound how long a client may take to send; WriteTimeout how long it may take to read
	// what is sent at a time (a page of a stream). Defaults 10 s, 30 s, 30 s. HeaderTimeout includes the TLS handshake.
	HeaderTimeout, BodyTimeout, WriteTimeout time.Duration
	// PageSize and StreamPage are the rows a page of a JSON answer that asks for none, and of a stream. Defaults 5000
	// and 1000.
	PageSize, StreamPage int
}

const (
	// maxHeader bounds a request's head, in bytes.
	maxHeader = 64 << 10
	// maxPageSize bounds what a client may ask for, in rows.
	maxPageSize = 10_000
	// maxStatements bounds a batch; the binary protocol counts in 16 bits.
	maxStatements = 65_535
)

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

func (o *Options) setDefaults() {
	setDefault(&o.Consistency, consistency.LocalQuorum)
	setDefault(&o.MaxBody, 16<<20)
	setDefault(&o.MaxSpool, 2*maxUpload)
	setDefault(&o.MaxConcurrent, 256)
	setDefault(&o.Connections, connlimit.New(4096))
	setDefault(&o.HeaderTimeout, connlimit.HeaderTimeout)
	setDefault(&o.BodyTimeout, 30*time.Second)
	setDefault(&o.WriteTimeout, 30*time.Second)
	setDefault(&o.PageSize, 5000)
	setDefault(&o.StreamPage, streamPageRows)
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
}

// Server answers HTTP. Requests are decoded and answers written by hand (exact numbers, rows in bounded memory); huma
// only writes the OpenAPI document.
type Server struct {
	opts    Options
	http    *connlimit.Server
	slots   sched.RoleLimiter // one for each query that runs
	closing chan struct{}     // closed by Shutdown: streams end after their page
	once    sync.Once
	openapi func() ([]byte, error)
	origins *http.CrossOriginProtection
	answers answers
	feeds   atomic.Int64 // consumers of change logs

	draining  chan struct{} // closed by Drain
	drainOnce sync.Once
	probed    atomic.Pointer[time.Time] // see Balanced

	changesSent atomic.Int64
	spooled     atomic.Int64 // bytes in the temporary files of uploads

	undos, rowsUndone atomic.Int64

	warnedOfPoints atomic.Int64 // the last minute in which the log did: senders repeat their mistake with each batch
}

// New makes a server. Nil Catalog, Ring and Metrics leave their routes out.
func New(o Options) *Server {
	o.setDefaults()
	s := &Server{opts: o, closing: make(chan struct{}), origins: http.NewCrossOriginProtection()}
	s.draining = make(chan struct{})
	s.openapi = sync.OnceValues(func() ([]byte, error) { return json.Marshal(s.openAPI()) }) // few ask, and it costs 3 ms
	s.http = o.Connections.NewServer(s.Handler(), maxHeader, o.Logger)
	s.http.ReadHeaderTimeout = o.HeaderTimeout
	if o.Registry != nil {
		s.registerFeedMetrics(o.Registry)
	}
	return s
}

// Serve accepts until Shutdown; then it gives http.ErrServerClosed, at once.
func (s *Server) Serve(l net.Listener) error {
	return s.http.Serve(l)
}

// Shutdown stops accepting and waits for the requests in flight until ctx ends; then it cancels them. Streams end
// after their page with an error line.
func (s *Server) Shutdown(ctx context.Context) error {
	s.once.Do(func() { close(s.closing) })
	err := s.Drain(ctx)
	if err != nil {
		err = errors.Join(fmt.Errorf("httpapi: running requests were interrupted: %w", err), s.cancelRequests())
	}
	return err
}

func (s *Server) describe(w http.ResponseWriter, _ *http.Request) {
	doc, err := s.openapi()
	if err != nil {
		refuse(w, problemf(http.StatusInternalServerError, wire.CodeServer, "the OpenAPI document can't be written: %v", err))
		return
	}
	answer(w, http.StatusOK, jsonType, doc)
}

// Handler answers all routes.
func (s *Server) Handler() http.Handler {
	mux := http.NewServeMux()
	for _, r := range s.routes() {
		mux.Handle(r.Path, only(s.checked(&r.Route, r.handler), r.methods()...))
	}
	for _, r := range s.foreignRoutes() {
		mux.Handle(r.Path, only(r.handler, r.methods()...))
	}
	if s.opts.Console != nil {
		mux.Handle("/{$}", get(s.opts.Console))
		mux.Handle("/console/{file}", get(s.opts.Console))
	}
	for i := range s.opts.Extra {
		x := &s.opts.Extra[i]
		handler := s.checked(&x.Route, x.Handler)
		h := s.ownPages(handler) // which lets every GET pass
		if !x.Everybody {
			h = s.administrators(handler)
		}
		if x.EndsAtShutdown {
			h = s.untilShutdown(h)
		}
		switch {
		case x.Method == http.MethodGet:
			mux.Handle(x.Path, get(h))
		case slices.ContainsFunc(s.opts.Extra, func(o Extra) bool { return o.Path == x.Path && o.Method == http.MethodGet }):
			mux.Handle(x.Method+" "+x.Path, h)
		default:
			mux.Handle(x.Path, only(h, x.Method))
		}
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		refuse(w, problemf(http.StatusNotFound, wire.CodeProtocol, "no such route: %s; /openapi.json lists the routes", r.URL.Path))
	})
	admitted := s.named(s.authenticated(s.scheduled(keyChecked(mux))))
	return s.encrypted(withCORS(s.opts.Origins, s.measured(s.recovered(s.accounted(admitted)))))
}

// Health is what /livez and /readyz answer.
type Health struct {
	Status string `json:"status" doc:"ok"`
}

func (s *Server) ready(w http.ResponseWriter, r *http.Request) {
	if s.opts.Ready != nil {
		if err := s.opts.Ready(); err != nil {
			refuse(w, problemf(http.StatusServiceUnavailable, wire.CodeBootstrapping, "not ready: %v", err))
			return
		}
	}
	s.noteProbe(r)
	answerJSON(w, Health{"ok"})
}

// get serves GET and HEAD.
func get(h http.HandlerFunc) http.Handler { return only(h, http.MethodGet, http.MethodHead) }

// only answers other methods 405.
func only(h http.HandlerFunc, methods ...string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if slices.Contains(methods, r.Method) {
			h(w, r)
			return
		}
		w.Header().Set("Allow", methods[0])
		refuse(w, problemf(http.StatusMethodNotAllowed, wire.CodeProtocol, "%s does not support the method %s; use %s", r.URL.Path, r.Method, methods[0]))
	})
}

// limited sheds queries beyond MaxConcurrent. Those of slow clients don't count.
func (s *Server) limited(h http.HandlerFunc) http.HandlerFunc {
	h = s.dismissible(h)
	return s.ownPages(func(w http.ResponseWriter, r *http.Request) {
		role := identityOf(r)
		if !s.slots.Take(role, s.opts.MaxConcurrent) {
			refuse(w, problemf(http.StatusServiceUnavailable, wire.CodeOverloaded, "the limit of %d concurrent HTTP "+
				"queries is reached; try again later", s.opts.MaxConcurrent))
			return
		}
		client := clientOf(r)
		client.slotOf.Store(&role)
		defer client.leaveSlot()
		h(w, r)
	})
}

// recovered turns a panic into a 500 and a log line: one bad request must not take the node down.
func (s *Server) recovered(h http.Handler) http.Handler {
	return http.HandlerFunc(func(plain http.ResponseWriter, r *http.Request) {
		w := &begunWriter{ResponseWriter: plain}
		defer func() {
			p := recover()
			if p == nil {
				return
			}
			if p == http.ErrAbortHandler {
				panic(p)
			}
			budget.CountPanic(p)
			s.opts.Logger.Error("panic in an HTTP request", "path", r.URL.Path, "panic", p, "stack", string(debug.Stack()))
			if w.begun {
				panic(http.ErrAbortHandler) // the client must see that the answer is cut short
			}
			refuse(w, problemf(http.StatusInternalServerError, wire.CodeServer, "internal error in nodedb; "+
				"see the node's log for details"))
		}()
		h.ServeHTTP(w, r)
	})
}

// begunWriter knows whether an answer has begun.
type begunWriter struct {
	http.ResponseWriter
	begun bool
}

// WriteHeader implements http.ResponseWriter.
func (w *begunWriter) WriteHeader(status int) {
	w.begun = true
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w *begunWriter) Write(b []byte) (int, error) {
	w.begun = true
	return w.ResponseWriter.Write(b)
}

// ReadFrom lets files go by sendfile.
func (w *begunWriter) ReadFrom(r io.Reader) (int64, error) {
	w.begun = true
	return io.Copy(w.ResponseWriter, r)
}

// Unwrap is for http.ResponseController.
func (w *begunWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

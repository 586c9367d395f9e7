// Package s3 serves S3's API: buckets, objects, listings and multipart uploads. The package objectstore stores them, and
// this package is the protocol: routing, signatures, permissions, checksums and XML. DESIGN.md explains the design. Start
// reading at Server.ServeHTTP, and at the table of operations in routes.go.
package s3

import (
	"context"
	"encoding/hex"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/server/connlimit"
	"github.com/nodedb/nodedb/query/server/sigv4"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// maxRequests bounds the requests that run at a time, without those of slow clients. Further ones get SlowDown.
	maxRequests = 1024
	// maxHeader bounds a request's line and headers, in bytes.
	maxHeader = 64 << 10

	// stallTimeout is how long a client may send or accept nothing in the middle of a transfer.
	stallTimeout = time.Minute
)

// maxWrite bounds the bytes that a client has to accept within one stallTimeout.
var maxWrite = sizes.Vary("s3.maxWrite", 128<<10, 256)

// Options of New. All but Names are required.
type Options struct {
	Engine *query.Engine
	Store  *objectstore.Store
	// Signatures authenticates requests. If it has no Keys, the node requires no login.
	Signatures *sigv4.Verifier
	// Bearer returns the login of a token of the HTTP port.
	Bearer func(from, token string) (*query.Login, error)
	// Names are the node's host names beside localhost. BUCKET.NAME addresses a bucket. A node without logins answers to no
	// other names, unless Names is nil.
	Names []string
	// Connections bounds the open connections.
	Connections *connlimit.Limit
	// NewID returns a random UUID.
	NewID   func() [16]byte
	Logger  *slog.Logger
	Metrics *metrics.Registry
}

// Server answers S3's API.
type Server struct {
	opts     Options
	http     *connlimit.Server
	running  atomic.Int64
	slow     atomic.Int64 // those of running whose clients have been slow
	counters *counters
}

// New returns a server, and registers its metrics.
func New(o Options) *Server {
	s := &Server{opts: o}
	s.counters = newCounters(o.Metrics, &s.running)
	s.http = o.Connections.NewServer(s, maxHeader, o.Logger)
	return s
}

// Serve accepts connections until Shutdown, and then returns http.ErrServerClosed.
func (s *Server) Serve(l net.Listener) error { return s.http.Serve(l) }

// Drain stops accepting, and returns once the running requests have ended, or ctx has. Shutdown must follow.
func (s *Server) Drain(ctx context.Context) error { return s.http.Shutdown(ctx) }

// drainTimeout is how long Shutdown waits. A transfer may take hours, so those that remain are cut off.
const drainTimeout = 5 * time.Second

// Shutdown stops accepting, and gives running requests a moment to finish. The clients of the others see a broken
// connection, and retry.
func (s *Server) Shutdown(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	if s.http.Shutdown(ctx) == nil {
		return nil
	}
	s.opts.Logger.Info("interrupting the S3 requests that are still running", "requests", s.running.Load())
	return s.http.Close()
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	id := s.opts.NewID()
	r := &request{
		Request: req, server: s, w: w, control: http.NewResponseController(w), ctx: req.Context(),
		id: hex.EncodeToString(id[8:]), memory: s.opts.Engine.Memory().Open(),
	}
	defer r.memory.Close()
	defer s.running.Add(-1)
	defer r.watchClient()()
	w.Header().Set("X-Amz-Request-Id", r.id)
	s.protect(w.Header())
	r.extendWrite()

	var err error
	if s.running.Add(1)-s.slow.Load() > maxRequests {
		err = errorf(slowDown, "this node runs %d S3 requests already; try again later", maxRequests)
	} else if conn := connlimit.ConnOf(r.ctx); !s.opts.Connections.Begin(conn) {
		err = errorf(serviceUnavailable, connlimit.Dismissed)
	} else {
		defer s.opts.Connections.End(conn)
		err = r.serve()
	}
	if r.plan != nil {
		s.opts.Engine.AuditPlan(r.session, r.plan, auditedError(err))
	}
	failure := r.explain(err)
	s.counters.count(r.operation, failure)
	if failure != nil {
		r.fail(failure)
	}
}

// watchClient has the request's waits for its client counted, until the returned function is called.
func (r *request) watchClient() (stop func()) {
	s, slow := r.server, false
	r.client = s.opts.Connections.Watch(r.w, r.Request, s.opts.Engine.Memory(), r.memory, func() {
		if !slow {
			slow = true
			s.slow.Add(1)
		}
	})
	return func() {
		if r.client.Done(); slow {
			s.slow.Add(-1)
		}
	}
}

// serve runs a request up to its response, or to an error.
func (r *request) serve() (err error) {
	defer budget.Recover(&err, "serving an S3 request")
	steps := []func() error{r.parseTarget, r.checkHost, r.checkOrigin, r.authenticate, r.route, r.checkHeaders, r.openBucket}
	if r.Method == http.MethodOptions {
		steps, r.operation = steps[:2], preflight
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	if r.plan == nil { // a preflight has no session
		return r.operation.run(r)
	}
	return r.runWatched()
}

// runWatched runs the operation where operators can see and cancel it.
func (r *request) runWatched() (err error) {
	var table *schema.Table
	if r.bucket != nil {
		table = r.bucket.Table
	}
	ofClient := r.ctx
	ctx, watched := r.server.opts.Engine.Watch(ofClient, r.session, r.plan.Kind, table)
	r.ctx = ctx
	defer func() { r.ctx, err = ofClient, watched.End(err) }()
	return r.operation.run(r)
}

// explain converts an error for the client, and logs it if an operator has to know.
func (r *request) explain(err error) *apiError {
	if err == nil {
		return nil
	}
	failure := apiErrorOf(err)
	switch {
	case r.ctx.Err() != nil && failure.status >= http.StatusInternalServerError:
		return errorf(requestTimeout, "the client closed the connection")
	case r.lacksHash && (failure.code == payloadMismatch || failure.code == signatureCodes[sigv4.Mismatch]):
		return errorf(failure.code, "a signed request with a body requires the header x-amz-content-sha256; set it to "+
			"the body's SHA-256 in hex, or to UNSIGNED-PAYLOAD")
	case errors.Is(err, objectstore.ErrDamaged):
		r.server.opts.Logger.Error("an S3 object cannot be read; run nodedb repair, then nodedb check-bucket",
			"bucket", r.bucketName, "key", r.key, "request_id", r.id, "why", err)
	case failure.code == internalError:
		r.server.opts.Logger.Warn("an S3 request failed", "bucket", r.bucketName, "request_id", r.id, "why", err)
	}
	return failure
}

package httpapi

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// outcome is what the request metrics record about one request. The response writer carries it.
type outcome struct {
	operation metrics.Operation
	failed    bool
	kind      metrics.ErrorKind
}

// outcomeOf returns the outcome that a response writer carries, or one that nobody reads.
func outcomeOf(w http.ResponseWriter) *outcome {
	for {
		switch wrapper := w.(type) {
		case *measuredWriter:
			return &wrapper.outcome
		case *recorder:
			return cmp.Or(wrapper.outcome, new(outcome))
		case interface{ Unwrap() http.ResponseWriter }:
			w = wrapper.Unwrap()
		default:
			return new(outcome)
		}
	}
}

// fail notes that the request is answered with a problem.
func (o *outcome) fail(p *Problem) {
	o.failed, o.kind = true, query.ErrorKindOf(wire.ErrorCode(p.Code))
	switch {
	case p.Status == http.StatusGatewayTimeout:
		o.kind = metrics.ErrorTimeout
	case p.Status < http.StatusInternalServerError && o.kind == metrics.ErrorServer:
		o.kind = metrics.ErrorInvalid
	}
}

// measuredWriter carries a request's outcome to the handlers.
type measuredWriter struct {
	http.ResponseWriter
	outcome outcome
}

// Unwrap is for http.ResponseController.
func (w *measuredWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// measured records the requests that run statements. Health checks, scrapes and admin routes are left out, since they
// would distort the latency and the error rate that applications see.
func (s *Server) measured(h http.Handler) http.Handler {
	return http.HandlerFunc(func(plain http.ResponseWriter, r *http.Request) {
		load := strings.HasPrefix(r.URL.Path, "/v1/load/") || isInfluxWrite(r.URL.Path) || r.URL.Path == remoteWritePath
		if !load && !isPromQL(r.URL.Path) && r.URL.Path != "/v1/query" && r.URL.Path != "/v1/batch" {
			h.ServeHTTP(plain, r)
			return
		}
		w, arrived, returned := &measuredWriter{ResponseWriter: plain}, metrics.Now(), false
		if load {
			w.outcome.operation = metrics.OpLoad
		}
		defer func() {
			s.opts.Requests.Observe(metrics.HTTP, w.outcome.operation, arrived.Elapsed())
			switch {
			case r.Context().Err() != nil && w.outcome.failed && w.outcome.kind == metrics.ErrorServer:
				s.opts.Requests.Failed(metrics.HTTP, metrics.ErrorInvalid) // the client went away
			case w.outcome.failed:
				s.opts.Requests.Failed(metrics.HTTP, w.outcome.kind)
			case !returned:
				s.opts.Requests.Failed(metrics.HTTP, metrics.ErrorServer)
			}
		}()
		h.ServeHTTP(w, r)
		returned = true
	})
}

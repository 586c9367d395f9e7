package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/nodedb/nodedb/query/server/connlimit"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/query/wire"
)

// probeMemory is twice the longest interval at which common load balancers probe by default.
const probeMemory = time.Minute

// Balanced reports whether a load balancer has lately been told that the node is ready.
func (s *Server) Balanced() bool {
	at := s.probed.Load()
	return at != nil && time.Since(*at) < probeMemory
}

// Drain stops accepting, and returns once the requests in flight have ended, or ctx has. Only the requests that have no
// end of their own, such as change streams, are told to stop. Shutdown must follow.
func (s *Server) Drain(ctx context.Context) error {
	s.drainOnce.Do(func() { close(s.draining) })
	return s.http.Shutdown(ctx)
}

// cancelRequests cancels the running requests, gives them a moment to answer, and closes all connections.
func (s *Server) cancelRequests() error {
	return s.http.Interrupt(wire.Errorf(wire.CodeServer,
		"the request was cancelled, because the node is shutting down; a write may have been applied").WithState("57P01"))
}

// noteProbe records a readiness probe that has succeeded.
func (s *Server) noteProbe(r *http.Request) {
	if r.UserAgent() != ringstatus.ToolAgent {
		s.probed.Store(new(time.Now()))
	}
}

// dismissible marks a route that runs statements. A leaving node refuses those, and still answers the others.
func (s *Server) dismissible(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		conn := connlimit.ConnOf(r.Context())
		if !s.opts.Connections.Begin(conn) {
			refuse(w, problemf(http.StatusServiceUnavailable, wire.CodeBootstrapping, connlimit.Dismissed))
			return
		}
		defer s.opts.Connections.End(conn)
		h(w, r)
	}
}

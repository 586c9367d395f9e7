package connlimit

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"time"
)

// Timeouts of all ports.
const (
	// HeaderTimeout is how long a client may take for the TLS handshake, and for a request's headers.
	HeaderTimeout = 10 * time.Second
	idleTimeout   = 2 * time.Minute
)

// Server is an http.Server whose connections count towards a Limit.
type Server struct {
	http.Server
	// Requests is the parent of each request's context. Interrupt ends it.
	Requests context.Context
	cancel   context.CancelCauseFunc
}

// NewServer returns a server that obeys EndKeepAlive. maxHeader bounds a request's line and headers, in bytes.
func (l *Limit) NewServer(h http.Handler, maxHeader int, logger *slog.Logger) *Server {
	s := &Server{}
	s.Requests, s.cancel = context.WithCancelCause(context.Background())
	s.Server = http.Server{
		Handler: l.handler(h), ReadHeaderTimeout: HeaderTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeader,
		ErrorLog:  slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
		ConnState: l.Track, ConnContext: withConn,
		BaseContext: func(net.Listener) context.Context { return s.Requests },
	}
	return s
}

// Interrupt cancels the running requests, gives them a moment to answer, and closes all connections.
func (s *Server) Interrupt(cause error) error {
	s.cancel(cause)
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = s.Shutdown(ctx) // Close ends the rest
	return s.Close()
}

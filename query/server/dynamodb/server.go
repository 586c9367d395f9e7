package dynamodb

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/nodedb/nodedb/query/server/connlimit"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

const (
	// transferTimeout is how long a client may take to send a request, and to read its response.
	transferTimeout = 2 * time.Minute
	// lingerTime is how long the rest of a refused request is discarded, so that its client gets to read the response.
	lingerTime = 5 * time.Second
)

// Server serves a Service over HTTP. A request runs to its end or its timeout even if its client has left.
type Server struct {
	service *Service
	limit   *connlimit.Limit
	http    *connlimit.Server
}

// NewServer returns a server for the service.
func (s *Service) NewServer(limit *connlimit.Limit) *Server {
	server := &Server{service: s, limit: limit}
	server.http = limit.NewServer(server, maxHeaderBytes, s.Logger)
	server.http.ReadTimeout, server.http.WriteTimeout = transferTimeout, transferTimeout
	return server
}

// Serve accepts connections until Drain or Shutdown, and then returns http.ErrServerClosed.
func (s *Server) Serve(l net.Listener) error { return s.http.Serve(l) }

// Drain stops accepting, and returns once the running requests have ended, or ctx has. Shutdown must follow.
func (s *Server) Drain(ctx context.Context) error { return s.http.Shutdown(ctx) }

// Shutdown closes the port, and waits for the running requests. When ctx ends it cuts them off, and returns an error.
func (s *Server) Shutdown(ctx context.Context) error {
	if err := s.Drain(ctx); err != nil {
		return errors.Join(err, s.http.Interrupt(context.Canceled))
	}
	return nil
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if unread := s.exchange(w, r); unread {
		discard(w, r.Body)
	}
}

// exchange runs a request and writes its response. It reports whether a part of the request's body is unread.
func (s *Server) exchange(w http.ResponseWriter, r *http.Request) (unread bool) {
	memory, conn := s.service.Engine.Memory(), connlimit.ConnOf(r.Context())
	account := memory.Open()
	defer account.Close()
	client := s.limit.Watch(w, r, memory, account, nil)
	defer client.Done()
	r = r.WithContext(budget.With(s.http.Requests, account))
	r.Body = client

	var answer response
	if s.limit.Begin(conn) {
		defer s.limit.End(conn)
		answer = s.service.handle(w.Header(), r)
	} else {
		answer = refusal(w.Header(), failf(unavailable, connlimit.Dismissed))
	}
	unread = r.ContentLength != 0 && !client.BodyEnded()
	if unread {
		w.Header().Set("Connection", "close") // or net/http would wait for the body before it sends the response
	}
	// The time in which the request ran doesn't count against the client.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(transferTimeout)) // the write fails too
	w.Header().Set("Content-Length", strconv.Itoa(len(answer.body)))
	w.WriteHeader(answer.status)
	_, _ = client.Write(answer.body) // the client has left
	return unread
}

// discard sends the response, and then reads the rest of a refused body. Closing a connection with bytes unread would
// reset it, and a client that is still sending would lose the response.
func discard(w http.ResponseWriter, body io.Reader) {
	control := http.NewResponseController(w)
	if control.Flush() == nil && control.SetReadDeadline(time.Now().Add(lingerTime)) == nil {
		_, _ = io.Copy(io.Discard, body) // until its end, or the deadline
	}
}

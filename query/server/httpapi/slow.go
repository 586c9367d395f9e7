package httpapi

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"

	"github.com/nodedb/nodedb/query/server/connlimit"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// client is a request's response writer and body, which measure how long the request waits for its client. Once the
// client is slow, the request gives its slot to others, and its connection may be closed for a new one.
type client struct {
	http.ResponseWriter
	body   io.ReadCloser
	server *Server
	watch  budget.Client
	slotOf atomic.Pointer[string] // the role, while the request has a slot
}

type clientKey struct{}

func clientOf(r *http.Request) *client { return r.Context().Value(clientKey{}).(*client) }

// accounted gives each request a memory account and a client, in its context.
func (s *Server) accounted(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		account, conn := s.opts.Memory.Open(), connlimit.ConnOf(r.Context())
		defer account.Close()
		c := &client{ResponseWriter: w, body: r.Body, server: s}
		c.watch.Pool, c.watch.Holds, c.watch.HangUp = s.opts.Memory, account.Held, func() { connlimit.HangUp(conn) }
		c.watch.Slow = func(waiting bool) {
			c.leaveSlot()
			s.opts.Connections.Mark(conn, waiting)
		}
		s.opts.Connections.Mark(conn, false)
		defer s.opts.Connections.Mark(conn, true)
		defer c.watch.Done()
		r = r.WithContext(context.WithValue(budget.With(r.Context(), account), clientKey{}, c))
		if r.Body != nil && r.Body != http.NoBody {
			r.Body = c
		}
		h.ServeHTTP(c, r)
	})
}

func (c *client) leaveSlot() {
	if role := c.slotOf.Swap(nil); role != nil {
		c.server.slots.Leave(*role)
	}
}

// Read implements io.Reader for the request's body.
func (c *client) Read(p []byte) (int, error) {
	c.watch.Wait()
	defer c.watch.Resume()
	return c.body.Read(p)
}

// Close implements io.Closer for the request's body.
func (c *client) Close() error { return c.body.Close() }

// Write implements http.ResponseWriter.
func (c *client) Write(p []byte) (int, error) {
	c.watch.Wait()
	defer c.watch.Resume()
	return c.ResponseWriter.Write(p)
}

// ReadFrom lets files go by sendfile.
func (c *client) ReadFrom(r io.Reader) (int64, error) {
	c.watch.Wait()
	defer c.watch.Resume()
	return io.Copy(c.ResponseWriter, r)
}

// FlushError is for http.ResponseController.
func (c *client) FlushError() error {
	c.watch.Wait()
	defer c.watch.Resume()
	return http.NewResponseController(c.ResponseWriter).Flush()
}

// Unwrap is for http.ResponseController.
func (c *client) Unwrap() http.ResponseWriter { return c.ResponseWriter }

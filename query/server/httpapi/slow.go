package httpapi

import (
	"context"
	"net/http"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// client is what a request knows of its client. Once the client is slow, the request gives its slot to others.
type client struct {
	server *Server
	slotOf atomic.Pointer[string] // the role, while the request has a slot
}

type clientKey struct{}

func clientOf(r *http.Request) *client { return r.Context().Value(clientKey{}).(*client) }

// accounted gives each request a memory account and a client, in its context.
func (s *Server) accounted(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		account := s.opts.Memory.Open()
		defer account.Close()
		c := &client{server: s}
		watched := s.opts.Connections.Watch(w, r, s.opts.Memory, account, c.leaveSlot)
		defer watched.Done()
		r = r.WithContext(context.WithValue(budget.With(r.Context(), account), clientKey{}, c))
		if r.Body != nil && r.Body != http.NoBody {
			r.Body = watched
		}
		h.ServeHTTP(watched, r)
	})
}

func (c *client) leaveSlot() {
	if role := c.slotOf.Swap(nil); role != nil {
		c.server.slots.Leave(*role)
	}
}

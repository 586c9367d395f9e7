package httpapi

import (
	"context"
	"net/http"
	"sync"

	"github.com/nodedb/nodedb/query/wire"
)

// Refuse answers an error of one of Options.Extra's routes as a Problem.
func Refuse(w http.ResponseWriter, err error) { refuse(w, problemOf(err)) }

// RoleOf returns the role that a request was sent as, or "" on a node without logins.
func RoleOf(r *http.Request) string { return identityOf(r) }

// Reply answers one of Options.Extra's routes in JSON.
func Reply(w http.ResponseWriter, v any) { answerJSON(w, v) }

// untilShutdown cancels the context of a handler's requests when Drain or Shutdown begins.
func (s *Server) untilShutdown(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var watching sync.WaitGroup
		defer watching.Wait()
		ctx, cancel := context.WithCancelCause(r.Context())
		defer cancel(nil)
		watching.Go(func() {
			select {
			case <-s.draining:
				cancel(wire.Errorf(wire.CodeBootstrapping, "the node is shutting down"))
			case <-ctx.Done():
			}
		})
		h(w, r.WithContext(ctx))
	}
}

package httpapi

import (
	"context"
	"net"
	"net/http"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
)

// identityKey is the key of a request's role in its context.
type identityKey struct{}

// connKey is that of its connection.
type connKey struct{}

// identityOf is the role that a request was sent as; "" where nobody is asked.
func identityOf(r *http.Request) string {
	role, _ := r.Context().Value(identityKey{}).(string)
	return role
}

// session is a request's.
func session(r *http.Request, keyspace string) *query.Session {
	return &query.Session{Keyspace: keyspace, Client: r.RemoteAddr, Identity: identityOf(r)}
}

// isOpen says which routes need no login: what watches over nodes has none, and learns nothing but that they are there.
func isOpen(path string) bool { return path == "/livez" || path == "/readyz" }

// authenticated asks for a name and a password, as Basic authentication has them.
func (s *Server) authenticated(h http.Handler) http.Handler {
	if s.opts.Authenticate == nil {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isOpen(r.URL.Path) {
			h.ServeHTTP(w, r)
			return
		}
		role, err := s.login(r)
		if err != nil {
			if p := problemOf(err); p.Status == http.StatusUnauthorized {
				w.Header().Set("WWW-Authenticate", `Basic realm="nodedb", charset="UTF-8"`)
			}
			refuse(w, problemOf(err))
			return
		}
		h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), identityKey{}, role)))
	})
}

func (s *Server) login(r *http.Request) (string, error) {
	from, _, _ := net.SplitHostPort(r.RemoteAddr)
	if token, ok := bearer(r); ok && s.opts.Bearer != nil {
		return s.opts.Bearer(from, token)
	}
	user, password, ok := r.BasicAuth()
	if c, known := r.Context().Value(connKey{}).(*limitConn); !ok && known && s.opts.Certified != nil {
		if role := s.opts.Certified(c.Conn); role != "" {
			return role, nil
		}
	}
	if !ok {
		return "", wire.Errorf(wire.CodeCredentials, "this node wants a user and password, as Basic authentication, or a token of /v1/token")
	}
	ctx, cancel := context.WithTimeout(r.Context(), s.opts.HeaderTimeout)
	defer cancel()
	return s.opts.Authenticate(ctx, from, user, password)
}

// administrators keeps everybody else out.
func (s *Server) administrators(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if s.opts.Authenticate != nil && !s.opts.Superuser(identityOf(r)) {
			refuse(w, problemf(http.StatusForbidden, wire.CodeUnauthorized, "only superusers may do this"))
			return
		}
		if s.opts.Administered != nil {
			s.opts.Administered(r.RemoteAddr, identityOf(r), r.Method+" "+r.URL.Path)
		}
		h(w, r)
	}
}

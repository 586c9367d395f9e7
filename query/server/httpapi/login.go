package httpapi

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/server/connlimit"
	"github.com/nodedb/nodedb/query/wire"
)

// identityKey is the key of a request's login in its context.
type identityKey struct{}

// loginOf returns a request's login, or nil where none is required.
func loginOf(r *http.Request) *query.Login {
	login, _ := r.Context().Value(identityKey{}).(*query.Login)
	return login
}

// identityOf is the role that a request was sent as; "" where nobody is asked.
func identityOf(r *http.Request) string {
	if login := loginOf(r); login != nil {
		return login.Role
	}
	return ""
}

// session is a request's.
func session(r *http.Request, keyspace string) *query.Session {
	s := query.NewSession(r.RemoteAddr, loginOf(r))
	s.Keyspace = keyspace
	return s
}

// refuseUnread refuses a request whose body has not been read. net/http discards up to 256 KiB of such a body, and the
// deadline keeps a client that stalls from holding the connection.
func (s *Server) refuseUnread(w http.ResponseWriter, p *Problem) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(s.opts.HeaderTimeout)) // a test's recorder has none
	refuse(w, p)
}

// isOpen says which routes need no login: what watches over nodes has none, and learns nothing but that they are there.
func isOpen(path string) bool {
	return path == "/livez" || path == "/readyz" || path == "/ping" || path == "/health" || path == "/-/healthy" || path == "/-/ready"
}

// The console's scripts send consoleHeader, and get the percent-encoded name of their role in roleHeader. See "The
// console's login" in DESIGN.md.
const (
	consoleHeader = "Nodedb-Console"
	roleHeader    = "Nodedb-Role"
)

func fromConsole(r *http.Request) bool { return r.Header.Get(consoleHeader) != "" }

// loadsConsole reports whether a browser requests the console's files, which it needs to show the login page. They are
// the same on every node and hold no data, so it does not matter that any client can claim to be a browser.
func loadsConsole(r *http.Request) bool {
	isFile := r.URL.Path == "/" || strings.HasPrefix(r.URL.Path, "/console/")
	return isFile && r.Method == http.MethodGet && r.ContentLength == 0 && strings.HasPrefix(r.UserAgent(), "Mozilla/")
}

// challenge returns the WWW-Authenticate header. For Basic, a browser would show its own dialog over the console, and
// would keep the password beyond a logout.
func challenge(r *http.Request) string {
	if fromConsole(r) {
		return `Bearer realm="nodedb"`
	}
	return `Basic realm="nodedb", charset="UTF-8"`
}

// authenticated asks for a name and a password, as Basic authentication has them.
func (s *Server) authenticated(h http.Handler) http.Handler {
	if s.opts.Authenticate == nil {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isOpen(r.URL.Path) || loadsConsole(r) {
			h.ServeHTTP(w, r)
			return
		}
		refuse := s.refuseUnread
		if isInflux(r.URL.Path) {
			r, refuse = influxCredentials(r), s.refuseInflux
		}
		login, err := s.login(r)
		if err != nil {
			if p := problemOf(err); p.Status == http.StatusUnauthorized {
				w.Header().Set("WWW-Authenticate", challenge(r))
			}
			refuse(w, problemOf(err))
			return
		}
		if fromConsole(r) {
			w.Header().Set(roleHeader, url.PathEscape(login.Role))
		}
		h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), identityKey{}, login)))
	})
}

// scheduled admits a request as the work of its role. Health checks, metrics and the node's own routes don't wait.
func (s *Server) scheduled(h http.Handler) http.Handler {
	exempt := map[string]bool{"/metrics": true}
	for i := range s.opts.Extra {
		exempt[s.opts.Extra[i].Path] = true
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var ctx context.Context
		if isOpen(r.URL.Path) || exempt[r.URL.Path] {
			ctx = s.opts.Scheduler.ForClient(r.Context(), identityOf(r), r.RemoteAddr)
		} else {
			ctx = s.opts.Scheduler.AdmitHTTP(r.Context(), identityOf(r), r.RemoteAddr, r.ContentLength)
		}
		h.ServeHTTP(w, r.WithContext(ctx))
	})
}

func (s *Server) login(r *http.Request) (*query.Login, error) {
	from, _, _ := net.SplitHostPort(r.RemoteAddr)
	if token, ok := bearer(r); ok && s.opts.Bearer != nil {
		return s.opts.Bearer(from, token)
	}
	user, password, ok := r.BasicAuth()
	if c := connlimit.ConnOf(r.Context()); !ok && c != nil && s.opts.Certified != nil {
		if login := s.opts.Certified(c); login != nil {
			return login, nil
		}
	}
	if !ok {
		return nil, wire.Errorf(wire.CodeCredentials, "authentication is required: send a user and password with Basic "+
			"authentication, or a token from /v1/token")
	}
	ctx, done := s.opts.Connections.Yield(r.Context()) // waiting logins must not keep other clients out
	defer done()
	return s.opts.Authenticate(ctx, from, user, password)
}

// administrators keeps everybody else out, and the pages of other sites. The audit log gets each request before it runs.
func (s *Server) administrators(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		refused := s.checkOrigin(r)
		if refused == nil && s.opts.Authenticate != nil && !s.opts.Superuser(identityOf(r)) {
			refused = wire.Errorf(wire.CodeUnauthorized, "only superusers may do this")
		}
		if s.opts.Administered != nil {
			s.opts.Administered(r.RemoteAddr, identityOf(r), r.Method+" "+r.URL.Path, refused)
		}
		if refused != nil {
			s.refuseUnread(w, problemOf(refused))
			return
		}
		h(w, r)
	}
}

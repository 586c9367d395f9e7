package httpapi

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/wire"
)

// named refuses requests by a name that isn't this server's. A web page can have its own name point at an address that only this machine, or this network, reaches; then
// the browser takes our answers for that page's own, and gives them to it. What such a page can't change is the name that it asks for.
func (s *Server) named(h http.Handler) http.Handler {
	if s.opts.Names == nil {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if name := hostName(r.Host); !s.answersTo(name) {
			refuse(w, problemf(http.StatusForbidden, wire.CodeUnauthorized,
				"the host name %q is not allowed: connect by IP address or localhost, "+
					"or add the name to this node's http_allowed_hosts setting", name))
			return
		}
		h.ServeHTTP(w, r)
	})
}

// HostFilter returns the check of a Host header that a server with Options.Names makes, for other HTTP ports.
func HostFilter(names []string) func(host string) bool {
	s := &Server{opts: Options{Names: names}}
	return func(host string) bool { return names == nil || s.answersTo(hostName(host)) }
}

// answersTo reports whether a name may be answered. Without one (HTTP/1.0) no browser asked.
func (s *Server) answersTo(name string) bool {
	if _, err := netip.ParseAddr(name); err == nil || name == "" || name == "localhost" {
		return true
	}
	return slices.ContainsFunc(s.opts.Names, func(own string) bool { return strings.EqualFold(strings.TrimSuffix(own, "."), name) })
}

// hostName is a Host header without port, brackets and the last dot, in small letters.
func hostName(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}

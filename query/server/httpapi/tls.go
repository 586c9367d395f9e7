package httpapi

import (
	"net/http"

	"github.com/nodedb/nodedb/query/server/connlimit"
)

// encrypted applies Options.RequireTLS. The probes hold no secret, and a supervisor must get their answers whatever has
// happened to the certificates.
func (s *Server) encrypted(h http.Handler) http.Handler {
	if s.opts.RequireTLS == "" {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, ok := connlimit.ConnOf(r.Context()).(interface{ Encrypted() bool })
		isProbe := (r.URL.Path == "/livez" || r.URL.Path == "/readyz") && r.ContentLength == 0
		if ok && c.Encrypted() || isProbe {
			h.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Connection", "close")
		http.Error(w, s.opts.RequireTLS, http.StatusBadRequest)
	})
}

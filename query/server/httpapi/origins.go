package httpapi

import (
	"mime"
	"net/http"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/wire"
)

// This file decides which web pages may use the server. See "Browsers" in DESIGN.md.

// preflightSeconds is how long a browser may cache the response to a preflight request.
const preflightSeconds = "600"

// exposedHeaders are the response headers that a page of an allowed origin may read.
var exposedHeaders = strings.Join([]string{
	engineHeader, warningHeader, replayedHeader, "Retry-After", "WWW-Authenticate", "Allow",
}, ", ")

// withCORS lets the pages of some origins read the responses of a handler. It must be the outermost handler, because a
// preflight request has no login, and because a page sees an error without these headers only as a network failure.
func withCORS(origins []string, next http.Handler) http.Handler {
	if len(origins) == 0 {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h, origin, method := w.Header(), r.Header.Get("Origin"), r.Header.Get("Access-Control-Request-Method")
		h.Add("Vary", "Origin")
		allowed := slices.Contains(origins, origin)
		if allowed {
			h.Set("Access-Control-Allow-Origin", origin)
			h.Set("Access-Control-Expose-Headers", exposedHeaders)
		}
		switch {
		case r.Method != http.MethodOptions || method == "" || r.ContentLength != 0:
			next.ServeHTTP(w, r)
		case allowed:
			h.Add("Vary", "Access-Control-Request-Method, Access-Control-Request-Headers")
			h.Set("Access-Control-Allow-Methods", method)
			h["Access-Control-Allow-Headers"] = r.Header.Values("Access-Control-Request-Headers")
			h.Set("Access-Control-Max-Age", preflightSeconds)
			w.WriteHeader(http.StatusNoContent)
		default:
			refuse(w, problemf(http.StatusForbidden, wire.CodeUnauthorized,
				"the origin %.200q is not in this node's http_allowed_origins setting", origin))
		}
	})
}

// ownPages refuses what a page of another origin sends, unless that origin is allowed. Browsers send a POST across
// sites without a preflight request, if it has no body or one of curl's default content type.
func (s *Server) ownPages(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := s.checkOrigin(r); err != nil {
			Refuse(w, err)
			return
		}
		h(w, r)
	}
}

func (s *Server) checkOrigin(r *http.Request) error {
	switch err := s.origins.Check(r); {
	case err == nil:
	case !slices.Contains(s.opts.Origins, r.Header.Get("Origin")):
		return wire.Errorf(wire.CodeUnauthorized, "cross-origin requests are refused: %v; "+
			"to allow a web application, add its origin to this node's http_allowed_origins setting", err)
	case s.opts.Authenticate != nil && mayBorrowLogin(r):
		return wire.Errorf(wire.CodeUnauthorized, "this cross-origin request could carry a login that the browser has "+
			"saved: send a token from /v1/token, or a Content-Type such as %s or application/octet-stream", jsonType)
	}
	return nil
}

// mayBorrowLogin reports whether a page could have acted with a login that it does not know, such as the console's.
// A browser adds a saved password or a certificate only to requests that need no preflight, because withCORS does not
// allow credentials. For the same reason the page cannot read the response, so a token that it requests is useless.
func mayBorrowLogin(r *http.Request) bool {
	if _, hasToken := bearer(r); hasToken || r.Method != http.MethodPost || r.URL.Path == "/v1/token" {
		return false
	}
	kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	return err != nil || kind == textType || kind == multipartType || kind == urlencodedType
}

// mayBeBrowser is true also for browsers that are too old to say where a form comes from, and so pass checkOrigin.
func mayBeBrowser(r *http.Request) bool {
	agent := r.UserAgent()
	return r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != "" || r.Referer() != "" ||
		strings.HasPrefix(agent, "Mozilla/") || strings.HasPrefix(agent, "Opera/")
}

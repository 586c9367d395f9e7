package s3

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// Two things must not happen in a browser. An object must not run as a page, with access to the console or to other
// objects. And a page of another site must not use a node that requires no login, which the browser can reach.

// protect sets the headers that every response has. A sandboxed document runs no scripts, submits no forms, and has an
// origin of its own, even behind a proxy that serves this port and the console under one name.
func (s *Server) protect(h http.Header) {
	h.Set("Content-Security-Policy", "sandbox")
	h.Set("X-Content-Type-Options", "nosniff")
	if s.opts.Signatures.Keys == nil { // browsers send Sec-Fetch-Site only to HTTPS and loopback addresses
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
	}
}

// refuseWebPages refuses what a page has a browser send to a node without logins. Following a link is allowed, because
// the page doesn't see the response. With logins there is nothing to refuse: this port accepts no credential that a
// browser sends by itself.
func (r *request) refuseWebPages() error {
	s := r.server
	if s.opts.Signatures.Keys != nil {
		return nil
	}
	if host := hostName(r.Host); !s.answersTo(host) { // a page can point its own name at this address
		return errorf(accessDenied, "the host name %.80q is not allowed: connect by IP address or localhost, or add the "+
			"name to this node's http_allowed_hosts setting", host)
	}
	site := r.Header.Get("Sec-Fetch-Site")
	link := r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Dest") == "document"
	if r.Header.Get("Origin") != "" || site != "" && site != "none" && site != "same-origin" && !link {
		return errorf(accessDenied, "this node requires no login, so it refuses requests from web pages")
	}
	return nil
}

// hostName returns a Host header without its port, in lower case.
func hostName(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}

func (s *Server) isOwnName(host string) bool {
	return host == "localhost" || slices.ContainsFunc(s.opts.Names, func(name string) bool { return hostName(name) == host })
}

func (s *Server) answersTo(host string) bool {
	_, err := netip.ParseAddr(host)
	return s.opts.Names == nil || err == nil || host == "" || s.isOwnName(host) || s.bucketOfHost(host) != ""
}

// bucketOfHost returns the bucket of a host name of the form BUCKET.NAME, or "". The longest NAME counts.
func (s *Server) bucketOfHost(host string) string {
	if s.isOwnName(host) {
		return ""
	}
	for i := range len(host) {
		if host[i] == '.' && s.isOwnName(host[i+1:]) {
			return host[:i]
		}
	}
	return ""
}

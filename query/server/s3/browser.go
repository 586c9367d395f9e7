package s3

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/vnodes/schema"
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

// checkHost refuses a name that the node doesn't know, because a page can point its own name at this address.
func (r *request) checkHost() error {
	if host := hostName(r.Host); r.server.opts.Signatures.Keys == nil && !r.server.answersTo(host) {
		return errorf(accessDenied, "the host name %.80q is not allowed: connect by IP address or localhost, or add the "+
			"name to this node's http_allowed_hosts setting", host)
	}
	return nil
}

// checkOrigin refuses what a page has a browser send to a node without logins, unless a CORS rule allows it. Following
// a link is allowed, because the page doesn't see the response. With logins there is nothing to refuse: this port
// accepts no credential that a browser sends by itself.
func (r *request) checkOrigin() error {
	allowed := r.allowOrigin(r.Method, nil)
	if r.server.opts.Signatures.Keys != nil {
		return nil
	}
	site := r.Header.Get("Sec-Fetch-Site")
	link := r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Dest") == "document"
	r.anonymousPage = r.Header.Get("Origin") != "" || site != "" && site != "none" && site != "same-origin" && !link
	if r.anonymousPage && !allowed {
		return errorf(accessDenied, "this node requires no login, so it refuses requests from web pages, unless a CORS rule "+
			"of the bucket allows them")
	}
	return nil
}

var errConfined = errorf(accessDenied, "this node requires no login, so a web page may only use the objects of the bucket whose "+
	"CORS rule allows it")

// confinePage keeps a page that only a CORS rule has admitted to the objects of that bucket.
func (r *request) confinePage(b *objectstore.Bucket, may schema.Permissions) error {
	if r.anonymousPage && (b.Name != r.bucketName || may != mayRead && may != mayWrite) {
		return errConfined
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

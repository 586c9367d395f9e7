// Package s3mock is an S3 server in memory for tests, behind an HTTP transport that opens no connection.
// Start reading at New.
package s3mock

import (
	"fmt"
	"net/http"
	"net/http/httptest"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// Server is an http.RoundTripper. Its Fault decides what becomes of each request.
type Server struct {
	server http.Handler
	Fault  func(r *http.Request) (*http.Response, error) // nil: none
}

// New returns a server with one empty bucket.
func New(bucket string) (*Server, error) {
	backend := s3mem.New()
	return &Server{server: gofakes3.New(backend).Server()}, backend.CreateBucket(bucket)
}

// RoundTrip implements http.RoundTripper.
func (m *Server) RoundTrip(r *http.Request) (*http.Response, error) {
	if m.Fault != nil {
		return m.Fault(r)
	}
	return m.Serve(r), nil
}

// Serve answers a request without a fault.
func (m *Server) Serve(r *http.Request) *http.Response {
	r = r.Clone(r.Context())
	r.Header.Set("Content-Length", fmt.Sprint(r.ContentLength))
	if r.Body == nil {
		r.Body = http.NoBody
	}
	w := httptest.NewRecorder()
	m.server.ServeHTTP(w, r)
	return w.Result()
}

package httpapi

import (
	"net/http"
	"strings"
	"testing"
)

func TestSpoolIsBounded(t *testing.T) {
	s := realServer(t)
	s.opts.MaxSpool = 100
	run(t, s, `{"cql":"CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"}`)
	w := do(s, "POST", "/v1/load/ks/t?create=true", "k\n"+strings.Repeat("1\n", 100))
	if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "temporary files") {
		t.Errorf("beyond the limit: %d %s", w.Code, w.Body)
	}
	if w = do(s, "POST", "/v1/load/ks/t?create=true", "k\n1\n"); w.Code != http.StatusOK {
		t.Errorf("within the limit: %d %s", w.Code, w.Body)
	}
	if n := s.spooled.Load(); n != 0 {
		t.Errorf("%d bytes are still counted", n)
	}
}

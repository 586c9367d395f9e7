package httpapi

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
)

func TestBalancersAreNoticedAndLoseKeepAlive(t *testing.T) {
	s := newServer(t, &fake{}, nil)
	probe := func(agent string) (connection string) {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/readyz", nil)
		r.Header.Set("User-Agent", agent)
		s.http.Handler.ServeHTTP(w, r)
		return w.Header().Get("Connection")
	}
	if probe(ringstatus.ToolAgent); s.Balanced() {
		t.Error("nodedb's own probe counts as a load balancer")
	}
	if got := probe(""); got != "" || !s.Balanced() {
		t.Errorf("after HAProxy's probe: Connection %q, balanced %t", got, s.Balanced())
	}
	s.opts.Connections.EndKeepAlive()
	if got := probe(""); got != "close" {
		t.Errorf("in a drain: Connection %q", got)
	}
}

package backup

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/query/client/credentials"
)

func TestANodeReportsAChangeOfTheRing(t *testing.T) {
	for problem, want := range map[string]bool{
		`{"detail": "in other words", "reason": "ring-changed"}`: true,
		`{"detail": "too many requests"}`:                        false,
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, problem, http.StatusServiceUnavailable)
		}))
		t.Cleanup(server.Close)
		node := remote.New(server.Listener.Addr().String(), 0, credentials.Me{}, server.Client())
		err := failureOf(node.Host, node.Call(t.Context(), http.MethodPost, "/", nil, nil))
		if isRingChange(err) != want {
			t.Errorf("%s: isRingChange is not %v", problem, want)
		}
	}
}

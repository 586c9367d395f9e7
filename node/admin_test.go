package node

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"testing"
)

// callAdmin calls the admin route with an operation id, for a table of keyspace k, and returns the body of its answer.
func callAdmin(t *testing.T, n *instance, id, table, query string, body []byte) *bytes.Buffer {
	t.Helper()
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/?"+query, bytes.NewReader(body))
	r.SetPathValue("keyspace", "k")
	r.SetPathValue("table", table)
	for _, route := range n.admin.Routes() {
		if route.ID == id {
			route.Handler(w, r)
		}
	}
	if w.Code != http.StatusOK || w.Body.Len() == 0 {
		t.Fatalf("%s: status %d: %s", id, w.Code, w.Body)
	}
	return w.Body
}

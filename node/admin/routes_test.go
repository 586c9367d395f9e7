package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/server/httpapi"
)

func TestEveryRouteReadsEverySpelling(t *testing.T) {
	for _, route := range new(API).Routes() {
		var got string
		restores := strings.HasPrefix(route.Path, "/v1/restore/{keyspace}")
		route.Path, route.Handler = "/probe", func(_ http.ResponseWriter, r *http.Request) { got = r.URL.RawQuery }
		for i, p := range route.Parameters { // without the rules for their values
			route.Parameters[i] = httpapi.Parameter{Name: p.Name, Kind: p.Kind}
		}
		handler := httpapi.New(httpapi.Options{Extra: []httpapi.Extra{route}}).Handler()
		send := func(query string) (refusal string) {
			w := httptest.NewRecorder()
			got = ""
			handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), route.Method, "http://127.0.0.1/probe?"+query, nil))
			return w.Body.String()
		}
		for _, p := range route.Parameters {
			for _, name := range []string{strings.ReplaceAll(p.Name, "_", "-"), strings.ToUpper(strings.ReplaceAll(p.Name, "_", ""))} {
				if refusal := send(name + "=true"); refusal != "" || got != p.Name+"=true" {
					t.Errorf("%s, %s: the handler got %q, with the refusal %q", route.ID, name, got, refusal)
				}
			}
		}
		if restores && send("table_id=00") != "" {
			t.Errorf("%s ignores the table's ID", route.ID)
		}
		if !strings.Contains(send("nonsense=1"), "unknown parameter") {
			t.Errorf("%s does not refuse an unknown parameter", route.ID)
		}
	}
}

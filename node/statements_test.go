package node_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestARoleSeesOnlyItsOwnStatements(t *testing.T) {
	r := newRights(t, "127.72.65.1")
	r.run("CREATE ROLE bob WITH PASSWORD = 'hunter2'")
	ann := r.ann("SELECT ON KEYSPACE ks")
	r.want(ann, "SELECT v FROM ks.t WHERE k = 4", "1 rows")
	overHTTP := func(role, password string) string {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+at(r.address, httpPort)+"/v1/statements", nil)
		r.must(err)
		request.SetBasicAuth(role, password)
		response, err := http.DefaultClient.Do(request)
		r.must(err)
		defer func() { _ = response.Body.Close() }()
		body, err := io.ReadAll(response.Body)
		r.must(err)
		return string(body)
	}
	const asCQL, asSQL = "SELECT statement FROM system_views.statements", "SELECT s.statement || '' FROM system_views.statements s"
	for _, seen := range []string{r.text(ann, asCQL), r.text(ann, asSQL), overHTTP("ann", "ann")} {
		if !strings.Contains(seen, "WHERE k = ?") || strings.Contains(seen, "CREATE") {
			t.Errorf("ann sees %s", seen)
		}
	}
	for _, seen := range []string{r.text(r.admin, asCQL), r.text(r.admin, asSQL), overHTTP("admin", r.password)} {
		if !strings.Contains(seen, "WHERE k = ?") || !strings.Contains(seen, "bob WITH PASSWORD = ?") || strings.Contains(seen, "clear") {
			t.Errorf("the superuser sees %s", seen)
		}
	}
}

package httpapi

import (
	"net/http"
	"strings"
	"testing"
)

// An upload has the command's options, refusals and reports.
func TestUploadIsLikeTheCommand(t *testing.T) {
	s := realServer(t)
	run(t, s, `{"cql":"CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"}`)
	const ok, refused = http.StatusOK, http.StatusBadRequest
	for _, c := range []struct {
		path, body string
		code       int
		says       string
	}{
		{"a?create=true", "1,Ada\n", refused, "--header none"},
		{"c?create=true", "1,Ada\n2,Bo\n", ok, "the file has no header"},
		{"a?create=true&header=none", "1,Ada\n2,Bo\n", ok, `"rows":2`},
		{"a?key=column_1", "column_1\n1\n", refused, "--create"},
		{"b?create=true&names=snake&key=order_id", "Order ID,Total ($)\n1,2.5\n", ok, "line 1 is the header"},
		{"b", "Order ID,Total ($)\n2,1\n2,0.12345678901234567891\n", ok, `"overwritten":1,"rounded":1`},
	} {
		if w := do(s, "POST", "/v1/load/ks/"+c.path, c.body); w.Code != c.code || !strings.Contains(w.Body.String(), c.says) {
			t.Errorf("%s: %d, want %d and %q: %s", c.path, w.Code, c.code, c.says, w.Body)
		}
	}
	if rows := run(t, s, `{"cql":"SELECT order_id, total FROM ks.b"}`); len(rows) != 2 {
		t.Errorf("%s", rows)
	}
}

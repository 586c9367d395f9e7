package httpapi

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

func TestStreamWhileNamesMove(t *testing.T) {
	s := realServer(t)
	s.opts.StreamPage = 1
	execute := func(format string, args ...any) { run(t, s, `{"cql":"`+fmt.Sprintf(format, args...)+`"}`) }
	execute("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	for i, c := range []struct {
		selection string
		fails     bool
	}{{"*", true}, {"c", true}, {"JSON *", true}, {"k", false}} {
		execute("CREATE TABLE ks.t%d (k int, c int, PRIMARY KEY (k, c))", i)
		for n := range 2 {
			execute("INSERT INTO ks.t%d (k, c) VALUES (1, %d)", i, n)
		}
		body := fmt.Sprintf(`{"cql":"SELECT %s FROM ks.t%d"}`, c.selection, i)
		r := httptest.NewRequest("POST", "/v1/query", strings.NewReader(body))
		r.Header.Set("Accept", ndjsonType)
		w := afterFlush{httptest.NewRecorder(), sync.OnceFunc(func() {
			execute("ALTER TABLE ks.t%d RENAME c TO c_old", i)
			execute("ALTER TABLE ks.t%d ADD c int", i)
		})}
		s.Handler().ServeHTTP(w, r)
		lines := strings.Split(strings.TrimSpace(w.Body.String()), "\n")
		last := lines[len(lines)-1]
		if len(lines) != 2 || strings.HasPrefix(last, `{"error":`) != c.fails ||
			strings.Contains(last, "columns changed") != c.fails {
			t.Errorf("%+v: %s", c, w.Body)
		}
	}
}

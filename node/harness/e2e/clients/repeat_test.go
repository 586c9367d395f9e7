package clients

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// keyed sends a request with an Idempotency-Key.
func keyed(t *testing.T, ctx context.Context, n *localcluster.Node, key, body string) (status int, replayed bool, answer string) {
	t.Helper()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, n.URL("/v1/query"), strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Idempotency-Key", key)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := io.ReadAll(resp.Body)
	if err = errors.Join(err, resp.Body.Close()); err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, resp.Header.Get("Idempotent-Replayed") == "true", string(raw)
}

// TestRequestsWithAKeyAreDoneOnce: whatever a request does, and whichever node it is sent to again. Where nobody knows how the first one ended, what writes the same cells is done again, and
// the rest is refused.
func TestRequestsWithAKeyAreDoneOnce(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.StartCluster(t, 2)
	ctx, client := e2e.Deadline(t, time.Minute), e2e.Dial(t, c.Nodes[0])
	e2e.Exec(t, client, "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}",
		"CREATE TABLE ks.t (k int, id timeuuid, l list<int>, PRIMARY KEY (k, id))", "CREATE TABLE ks.l (k int PRIMARY KEY, l list<int>)",
		"CREATE TABLE ks.n (k int PRIMARY KEY, n counter)", "CREATE TABLE ks.u (k int PRIMARY KEY, v text)")
	for _, r := range []struct {
		key, cql, look, want string
		unknown              int // status where nobody knows
	}{
		{"rows", "INSERT INTO ks.t (k, id) VALUES (1, now())", "SELECT count(*) FROM ks.t", "1", http.StatusOK},
		{"lists", "UPDATE ks.l SET l = l + [1, 2] WHERE k = 1", "SELECT l FROM ks.l", "[1, 2]", http.StatusOK},
		{"counters", "UPDATE ks.n SET n = n + 5 WHERE k = 1", "SELECT n FROM ks.n", "5", http.StatusConflict},
		{"conditions", "INSERT INTO ks.u (k, v) VALUES (1, 'a') IF NOT EXISTS", "SELECT v FROM ks.u", "a", http.StatusConflict},
	} {
		body := `{"cql": "` + r.cql + `"}`
		status, replayed, first := keyed(t, ctx, c.Nodes[0], r.key, body)
		if status != http.StatusOK || replayed {
			t.Fatalf("%s: %d, replayed %t: %s", r.key, status, replayed, first)
		}
		for i := range 4 {
			if status, replayed, again := keyed(t, ctx, c.Nodes[i%2], r.key, body); status != http.StatusOK || !replayed || again != first {
				t.Errorf("%s again: %d, replayed %t: %s, first %s", r.key, status, replayed, again, first)
			}
		}
		e2e.Exec(t, client, "UPDATE nodedb_http.answers SET status = null, answer = null WHERE key = '"+r.key+"' IF EXISTS")
		if status, _, again := keyed(t, ctx, c.Nodes[1], r.key, body); status != r.unknown {
			t.Errorf("%s, when nobody knows how the first ended: %d: %s", r.key, status, again)
		}
		if rows, err := localcluster.Ask(ctx, client, consistency.All, r.look); err != nil || len(rows) != 1 || rows[0] != r.want {
			t.Errorf("%s: %v, %v; want %s", r.key, rows, err, r.want)
		}
	}
	if status, _, answer := keyed(t, ctx, c.Nodes[0], "rows", `{"cql": "INSERT INTO ks.u (k, v) VALUES (2, 'b')"}`); status != http.StatusUnprocessableEntity {
		t.Errorf("another request with a used key: %d: %s", status, answer)
	}
	for range 2 {
		if status, _, answer := keyed(t, ctx, c.Nodes[0], "wrong", `{"cql": "INSERT INTO ks.u (k, v) VALUES ('b', 2)"}`); status != http.StatusBadRequest {
			t.Errorf("a refused request keeps its key: %d: %s", status, answer)
		}
	}
}

package clients

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// sendKeyed sends any request with an Idempotency-Key.
func sendKeyed(t *testing.T, n *localcluster.Node, method, path, key, body string) (status int, answer string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, n.URL(path), strings.NewReader(body))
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
	return resp.StatusCode, string(raw)
}

// TestEveryRouteHonoursOrRefusesAKey takes the routes from the node's own OpenAPI document.
func TestEveryRouteHonoursOrRefusesAKey(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	n := e2e.StartCluster(t, 1).Nodes[0]
	e2e.Exec(t, e2e.Dial(t, n), e2e.ImportSchema[0], "CREATE TABLE shop.n (k text PRIMARY KEY, n counter)")
	honoured := map[string]string{
		"/v1/query": `{"cql": "UPDATE shop.n SET n = n + 1 WHERE k = '/v1/query'"}`,
		"/v1/batch": `{"type": "counter", "statements": [{"cql": "UPDATE shop.n SET n = n + 1 WHERE k = '/v1/batch'"}]}`,
	}
	var document struct{ Paths map[string]map[string]any }
	_, text := sendKeyed(t, n, http.MethodGet, "/openapi.json", "read", "")
	if err := json.Unmarshal([]byte(text), &document); err != nil {
		t.Fatal(err)
	}
	parameter, refused := regexp.MustCompile(`\{\w+\}`), 0
	for path, methods := range document.Paths {
		for method := range methods {
			if method == "get" || path == "/v1/token" || path == "/v1/access-key" { // these write nothing
				continue
			}
			method, at := strings.ToUpper(method), parameter.ReplaceAllString(path, "x")
			status, answer := sendKeyed(t, n, method, at, path, honoured[path])
			if strings.HasPrefix(path, "/v1/load/") {
				for _, want := range []int{http.StatusOK, http.StatusConflict} {
					status, answer := sendKeyed(t, n, method, "/v1/load/shop/once?create=true&key=k", "load", "k,v\n1,a\n")
					if status != want {
						t.Errorf("an upload got %d, want %d: %s", status, want, answer)
					}
				}
				continue
			}
			if honoured[path] != "" {
				sendKeyed(t, n, method, at, path, honoured[path])
				e2e.WantRows(t, e2e.Ask(t, n, consistency.One, "SELECT n FROM shop.n WHERE k = '"+path+"'"), []string{"1"})
				continue
			}
			refused++
			if status != http.StatusBadRequest || !strings.Contains(answer, "does not support the Idempotency-Key") {
				t.Errorf("%s %s neither honours nor refuses the key: %d %s", method, path, status, answer)
			}
		}
	}
	if refused < 10 {
		t.Errorf("only %d routes were found that refuse the key", refused)
	}
}

// TestAKeyedStatementIsNotRunTwice covers statements that stop halfway, and those whose success changes their plan.
func TestAKeyedStatementIsNotRunTwice(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	n := e2e.StartCluster(t, 1).Nodes[0]
	client := e2e.Dial(t, n)
	e2e.Exec(t, client, e2e.ImportSchema[0], "CREATE TABLE shop.src (k int, i int, p int, PRIMARY KEY (k, i))",
		"CREATE TABLE shop.dst (p int, id uuid, PRIMARY KEY (p, id))", "CREATE TABLE shop.gone (k int PRIMARY KEY)",
		"INSERT INTO shop.src (k, i) VALUES (0, 999)") // the last row has no p, so its copy fails
	batch := "BEGIN UNLOGGED BATCH "
	for i := range 500 { // more than are written at once
		batch += fmt.Sprintf("INSERT INTO shop.src (k, i, p) VALUES (0, %d, 1); ", i)
	}
	e2e.Exec(t, client, batch+"APPLY BATCH")
	for _, c := range []struct {
		cql, between  string
		first, second int
	}{
		{"CREATE TABLE shop.copy PRIMARY KEY (p) AS SELECT p, i FROM shop.src", "", 400, 409},
		{"INSERT INTO shop.dst (p, id) SELECT p, uuid() FROM shop.src WHERE k = 0 AND i = 999", "", 400, 400},
		{"INSERT INTO shop.dst (p, id) SELECT p, uuid() FROM shop.src", "", 400, 400}, // NULL keys are found before any write
		{"INSERT INTO shop.gone (k) VALUES (1)", "DROP TABLE shop.gone", 200, 200},
		{"CREATE TABLE shop.made (k int PRIMARY KEY)", "", 200, 200},
		{"CREATE ROLE ann WITH PASSWORD = 'secret'", "", 400, 400},
	} {
		body := `{"cql": "` + c.cql + `"}`
		first, why := sendKeyed(t, n, http.MethodPost, "/v1/query", c.cql, body)
		if c.between != "" {
			e2e.Exec(t, client, c.between)
		}
		second, answer := sendKeyed(t, n, http.MethodPost, "/v1/query", c.cql, body)
		if first != c.first || second != c.second {
			t.Errorf("%s: %d %s, then %d %s; want %d, then %d", c.cql, first, why, second, answer, c.first, c.second)
		}
	}
}

func TestAKeyedInsertThatFailsMidwayIsNotRunTwice(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	n := e2e.StartCluster(t, 1).Nodes[0]
	e2e.Exec(t, e2e.Dial(t, n), e2e.ImportSchema[0], "CREATE TABLE shop.tally (k int PRIMARY KEY, n int)",
		"INSERT INTO shop.tally (k, n) VALUES (500, 0)")
	// Types and keys are checked before the first write, but the division only when its row is written.
	const body = `{"language": "sql", "cql": "INSERT INTO shop.tally (k, n) SELECT k, 1 FROM generate_series(1, 500) AS k ` +
		`ON CONFLICT (k) DO UPDATE SET n = tally.n + 1 / tally.n"}`
	status, answer := sendKeyed(t, n, http.MethodPost, "/v1/query", "midway", body)
	if status != http.StatusBadRequest || !strings.Contains(answer, "rows were already written") {
		t.Fatalf("first: %d %s", status, answer)
	}
	if status, answer = sendKeyed(t, n, http.MethodPost, "/v1/query", "midway", body); status != http.StatusConflict {
		t.Errorf("second: %d %s", status, answer)
	}
	e2e.WantRows(t, e2e.Ask(t, n, consistency.One, "SELECT max(n) FROM shop.tally"), []string{"1"})
}

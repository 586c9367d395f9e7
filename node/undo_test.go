package node_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// A role that sees masks sees them in the past too, and never writes them back.
func TestThePastKeepsPermissionsAndMasks(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const address = "127.46.1.1"
	passwords := map[string]string{"admin": secured(t, address), "ann": "ann"}
	post := func(user, path, body string, status int, want string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+at(address, httpPort)+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		r.SetBasicAuth(user, passwords[user])
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != status || !strings.Contains(string(text), want) ||
			user == "ann" && strings.Contains(string(text), "secret") {
			t.Errorf("%s as %s: status %d and %s, want %d and %q (%v)", body, user, resp.StatusCode, text, status, want, err)
		}
	}
	c, err := wire.Dial(t.Context(), at(address, cqlPort), wire.ClientOptions{User: "admin", Password: passwords["admin"]})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	run := func(statements ...string) {
		t.Helper()
		for _, statement := range statements {
			if _, err := c.Query(t.Context(), statement, nil); err != nil {
				t.Fatalf("%s: %v", statement, err)
			}
		}
	}
	run("CREATE ROLE ann WITH PASSWORD = 'ann' AND LOGIN = true",
		"CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE k.t (id int PRIMARY KEY, v text MASKED WITH DEFAULT) WITH history = '1h' AND cdc = {'enabled': true, 'streams': 1}",
		"INSERT INTO k.t (id, v) VALUES (1, 'secret')")
	then := time.Now().UTC().Format(time.RFC3339Nano)
	run("DELETE FROM k.t WHERE id = 1")
	undo, dryRun := `{"from": "`+then+`"}`, `{"dry_run": true, "from": "`+then+`"}`
	query := func(sql string) string { return `{"cql": "` + strings.ReplaceAll(sql, "THEN", "'"+then+"'") + `"}` }
	reads := []string{"SELECT v FROM k.t AS OF SYSTEM TIME THEN", "SELECT v FROM k.t x AS OF SYSTEM TIME THEN",
		"SELECT v FROM k.t FOR SYSTEM_TIME ALL", "SELECT max(v) FROM k.t x FOR SYSTEM_TIME BETWEEN THEN AND now()"}

	post("ann", "/v1/undo/k.t", dryRun, http.StatusForbidden, "no SELECT permission")
	for _, read := range reads {
		post("ann", "/v1/query", query(read), http.StatusForbidden, "no SELECT permission")
	}
	run("GRANT SELECT ON k.t TO ann")
	for _, read := range reads {
		post("ann", "/v1/query", query(read), http.StatusOK, "****")
		post("admin", "/v1/query", query(read), http.StatusOK, "secret")
	}
	post("ann", "/v1/undo/k.t", dryRun, http.StatusOK, `"after":{"v":"****"}`)
	post("ann", "/v1/undo/k.t", undo, http.StatusForbidden, "no MODIFY permission")
	run("GRANT MODIFY ON k.t TO ann")
	post("ann", "/v1/query", query("INSERT INTO k.t SELECT * FROM k.t FOR SYSTEM_TIME AS OF THEN"), http.StatusForbidden, "no UNMASK permission")
	post("ann", "/v1/undo/k.t", undo, http.StatusOK, `"restored":1`)
	post("admin", "/v1/query", query("SELECT v FROM k.t"), http.StatusOK, "secret")
}

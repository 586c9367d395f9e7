package node_test

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/wire"
)

// whoInDatabase has the HTTP requests that name a database, with the privileges that they require on its table.
var whoInDatabase = []struct{ method, path, body, privileges string }{
	{"POST", "/v1/query", `{"database": "d", "cql": "SELECT * FROM t"}`, "SELECT"},
	{"POST", "/v1/query", `{"database": "d", "cql": "INSERT INTO t VALUES (1)"}`, "INSERT"},
	{"POST", "/v1/query", `{"database": "d", "cql": "SELECT nodedb_default('d', 't', 'k')"}`, "INSERT UPDATE DELETE"},
	{"POST", "/v1/batch", `{"database": "d", "statements": [{"cql": "DELETE FROM t WHERE k = 1"}]}`, "SELECT DELETE"},
	{"POST", "/v1/load/public/t?database=d&format=csv", "k\n2\n", "SELECT INSERT UPDATE DELETE"},
	{"POST", "/v1/load/public/t?database=d&format=csv&overwrite=true", "k\n2\n", "INSERT UPDATE DELETE"},
	{"GET", "/v1/changes/t?database=d", "", "SELECT"},
	{"GET", "/v1/undo/t/changes?database=d", "", "SELECT"},
	{"POST", "/v1/undo/t?database=d", "{}", "SELECT INSERT UPDATE DELETE"},
}

// securedDatabase starts a node with the database d and the role ann. The function runs statements as a superuser.
func securedDatabase(t *testing.T, address string) func(statements ...string) string {
	password := secured(t, address)
	run := func(statements ...string) (answer string) {
		t.Helper()
		for _, text := range statements {
			var status int
			status, answer = askAs(t, "admin", password, "POST", at(address, httpPort)+"/v1/query",
				fmt.Sprintf(`{"language": "sql", "cql": %q}`, text))
			if status != http.StatusOK {
				t.Fatalf("%s: %s", text, answer)
			}
		}
		return answer
	}
	run("CREATE ROLE ann WITH PASSWORD = 'ann' AND LOGIN = true", "CREATE DATABASE d")
	return run
}

func askAs(t *testing.T, role, password, method, url, body string) (status int, answer string) {
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.SetBasicAuth(role, password)
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

func TestWhoMayUseADatabaseOverHTTP(t *testing.T) {
	const address = "127.46.31.1"
	run := securedDatabase(t, address)
	run("CREATE TABLE d.t (k int PRIMARY KEY)", "GRANT ALL PRIVILEGES ON d.t TO PUBLIC")
	for privilege, object := range map[string]string{
		"SELECT": "d.t", "INSERT": "d.t", "UPDATE": "d.t", "DELETE": "d.t", "TRUNCATE": "d.t",
		"USAGE": "SCHEMA d", "CONNECT": "DATABASE d",
	} {
		run("REVOKE " + privilege + " ON " + object + " FROM PUBLIC")
		for _, c := range whoInDatabase {
			required := object != "d.t" || slices.Contains(strings.Fields(c.privileges), privilege)
			status, answer := askAs(t, "ann", "ann", c.method, at(address, httpPort)+c.path, c.body)
			if (status == http.StatusForbidden) != required {
				t.Errorf("%v without %s: %s", c, privilege, answer)
			}
		}
		run("GRANT " + privilege + " ON " + object + " TO PUBLIC")
	}
}

func TestUnsetValueCannotProbeAMask(t *testing.T) {
	const address = "127.46.32.1"
	run := securedDatabase(t, address)
	run("CREATE TABLE d.t (k int PRIMARY KEY, pin text, n int)", "GRANT ALL PRIVILEGES ON d.t TO ann",
		"ALTER TABLE d.t ALTER pin MASKED WITH DEFAULT",
		"ALTER TABLE d.t ADD digit text GENERATED ALWAYS AS (substr(pin, n, 1)) STORED")
	c, err := wire.Dial(t.Context(), at(address, cqlPort), wire.ClientOptions{User: "ann", Password: "ann"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	insert, err := c.Prepare(t.Context(), "INSERT INTO d.t (k, pin, n) VALUES (1, ?, ?) USING UPSERT")
	if err != nil {
		t.Fatal(err)
	}
	for unset, want := range map[[2]bool]string{{}: "<nil>", {true, true}: "<nil>", {true, false}: "no UNMASK"} {
		params := &wire.Params{Consistency: 1, Values: [][]byte{[]byte("4711"), {0, 0, 0, 1}}, Unset: unset[:]}
		if _, err := c.Execute(t.Context(), insert, params); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("with unset values %v: got %v, want %s", unset, err, want)
		}
	}
}

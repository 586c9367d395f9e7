package node_test

import (
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestChangesRequireSelectAndShowMasks reads a log in both of its forms, as a role that gains permissions.
func TestChangesRequireSelectAndShowMasks(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const address = "127.46.1.1"
	password := secured(t, address)
	admin, err := wire.Dial(t.Context(), at(address, cqlPort), wire.ClientOptions{User: "admin", Password: password})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = admin.Close() }()
	run := func(statements ...string) {
		t.Helper()
		for _, statement := range statements {
			if _, err := admin.Query(t.Context(), statement, nil); err != nil {
				t.Fatalf("%s: %v", statement, err)
			}
		}
	}
	ask := func(method, path, body string) string {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+at(address, httpPort)+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		r.SetBasicAuth("ann", "ann")
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	query := func(cql string) string { return ask(http.MethodPost, "/v1/query", `{"cql": "`+cql+`"}`) }
	want := func(text string, secrets bool) {
		t.Helper()
		for _, got := range []string{ask(http.MethodGet, "/v1/changes/k.t?from=earliest&to=now", ""), query("SELECT * FROM k.t_scylla_cdc_log")} {
			if !strings.Contains(got, text) || strings.Contains(got, "secret") != secrets {
				t.Errorf("want %q, and secrets %t, in %s", text, secrets, got)
			}
		}
	}
	run("CREATE ROLE ann WITH PASSWORD = 'ann' AND LOGIN = true",
		"CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE k.t (p int, c text MASKED WITH DEFAULT, v text MASKED WITH DEFAULT, s set<text> MASKED WITH DEFAULT, "+
			"PRIMARY KEY (p, c)) WITH cdc = true",
		"UPDATE k.t SET v = 'secret', s = s + {'secret'} WHERE p = 1 AND c = 'secret'",
		"UPDATE k.t SET s = s - {'secret'} WHERE p = 1 AND c = 'secret'", "DELETE FROM k.t WHERE p = 1 AND c > 'secret'")
	want("no SELECT permission", false)
	if got := query("SELECT key FROM system_distributed.cdc_generation_timestamps"); !strings.Contains(got, `"timestamps"`) {
		t.Errorf("every role may list the streams, but got %s", got)
	}
	run("GRANT SELECT ON k.t TO ann")
	want(`"v":"****"`, false)
	if got := query("SELECT p FROM k.t_scylla_cdc_log WHERE v = 'secret'"); !strings.Contains(got, `"rows":[]`) {
		t.Errorf("a filter sees through a mask: %s", got)
	}
	if got := query("SELECT v, count(*) FROM k.t_scylla_cdc_log GROUP BY v"); !strings.Contains(got, "only by a SELECT of CQL") {
		t.Errorf("SQL, which would not apply the masks, answers %s", got)
	}
	run("GRANT UNMASK ON k.t TO ann")
	want(`"v":"secret"`, true)

	// The token of an ordered table is its key.
	run("CREATE TABLE k.o (id bigint MASKED WITH DEFAULT PRIMARY KEY) WITH ordered = true AND cdc = true",
		"INSERT INTO k.o (id) VALUES (4111111111111111)", "INSERT INTO k.o (id) VALUES (1)", "GRANT SELECT ON k.o TO ann")
	const snapshot, token = "/v1/changes/k.o?to=now&progress=true&from=", "0e9b08a568f1c6"
	if got := ask(http.MethodGet, snapshot+"snapshot", ""); strings.Contains(got, token) || !strings.Contains(got, `"id":0`) {
		t.Errorf("a position shows a masked key: %s", got)
	}
	run("GRANT UNMASK ON k.o TO ann")
	behindFirstRow := regexp.MustCompile(`0-\w+-80` + token + `\w*-\w+`).FindString(ask(http.MethodGet, snapshot+"snapshot", ""))
	resumed := func() int { return strings.Count(ask(http.MethodGet, snapshot+behindFirstRow, ""), `"op":"r"`) }
	unmasked := resumed()
	run("REVOKE UNMASK ON k.o FROM ann")
	if masked := resumed(); unmasked != 1 || masked != 2 {
		t.Errorf("from %q a snapshot has %d rows, and %d with masks; want 1, and all 2", behindFirstRow, unmasked, masked)
	}
}

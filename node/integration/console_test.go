package integration

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func consoleGets[T any](t *testing.T, url string, status int) (answer T) {
	t.Helper()
	response, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	if err := json.NewDecoder(response.Body).Decode(&answer); err != nil || response.StatusCode != status {
		t.Fatalf("%s: %s, %v", url, response.Status, err)
	}
	return answer
}

func TestSchemaExplainsEveryStoredTable(t *testing.T) {
	c := nodetest.Start(t)
	c.Exec(`CREATE DATABASE d;
		CREATE TABLE d.users (id serial PRIMARY KEY, email text UNIQUE, boss int REFERENCES d.users);
		CREATE TABLE d.notes (id int PRIMARY KEY) WITH history = '1d';
		CREATE TABLE d.users__chunks (id int PRIMARY KEY)`)
	internal := map[string]bool{}
	for _, table := range consoleGets[httpapi.Schema](t, c.URL()+"/v1/schema", http.StatusOK).Keyspaces[0].Tables {
		internal[table.Name] = table.Holds != ""
		for _, hidden := range table.Hidden {
			internal[hidden.Name] = true
		}
	}
	var own []string
	for _, stored := range consoleGets[api.Space](t, c.URL()+"/v1/tables", http.StatusOK).Tables {
		if !internal[stored.Table] {
			own = append(own, stored.Table)
		}
	}
	if !slices.Equal(own, []string{"notes", "users", "users__chunks"}) {
		t.Errorf("the user's own tables are %v", own)
	}
}

func TestRowCounts(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := nodetest.Start(t, nodetest.Nodes(2))
	c.Exec(`CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2};
		CREATE TABLE k.small (p int, c int, s int STATIC, PRIMARY KEY (p, c));
		INSERT INTO k.small (p, c, s) SELECT n % 2, n, 0 FROM generate_series(1, 10) AS n;
		INSERT INTO k.small (p, s) VALUES (2, 0);
		DELETE FROM k.small WHERE p = 0 AND c > 4`)
	count := func(table string) api.RowCount {
		return consoleGets[api.RowCounts](t, c.URL()+"/v1/rows?table=k."+table, http.StatusOK).Tables[0]
	}
	if got := count("small"); got.Rows != 8 || got.Status != api.RowsCounted {
		t.Errorf("8 rows are reported as %+v", got)
	}
	const rows = 12_000
	for _, table := range []struct{ name, definition, values string }{
		{"narrow", "(p int PRIMARY KEY, c int)", "n, n"},
		{"wide", "(p int, c int, PRIMARY KEY (p, c))", "1, n"},
		{"points", "(p int, c timestamp, PRIMARY KEY (p, c)) WITH series = {'window': '30d'}", "1, to_timestamp(n)"},
	} {
		c.Exec(fmt.Sprintf("CREATE TABLE k.%s %s; INSERT INTO k.%[1]s (p, c) SELECT %[3]s FROM generate_series(1, %d) n",
			table.name, table.definition, table.values, rows))
		if table.name == "wide" { // its estimate needs statistics, which a compaction brings up to date
			for _, n := range c.Nodes {
				response, err := http.Post("http://"+n.Endpoints().HTTP+"/v1/compact?table=k.wide", "application/json", nil)
				if err != nil || response.Body.Close() != nil || response.StatusCode != http.StatusOK {
					t.Fatal(response, err)
				}
			}
		}
		if got := count(table.name); math.Abs(float64(got.Rows-rows)) > rows/10 || got.Status != api.RowsEstimated {
			t.Errorf("%d rows are reported as %+v", rows, got)
		}
	}
	if got := count("absent"); got.Status != api.RowsFailed || got.Error == "" {
		t.Errorf("a table that does not exist is reported as %+v", got)
	}
	for tables, status := range map[int]int{0: http.StatusBadRequest, 50: http.StatusOK, 51: http.StatusBadRequest} {
		consoleGets[any](t, c.URL()+"/v1/rows?"+strings.Repeat("table=k.small&", tables), status)
	}
}

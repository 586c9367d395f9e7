package integration

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query"
)

func TestViewsOfQueries(t *testing.T) {
	nodes := startSQL(t, 3, 1, "num_tokens=2")
	a, b := nodes[0], nodes[1]
	a.fill(14, 7)
	a.must("CREATE VIEW sums (v, total) AS SELECT v, sum(c) FROM t GROUP BY v -- of each")
	a.must("CREATE VIEW large AS SELECT v FROM sums WHERE total > 20;")
	a.must("CREATE VIEW IF NOT EXISTS large AS SELECT 1")
	a.must("CREATE VIEW listed AS SELECT table_name, column_name FROM information_schema.columns")
	b.session.Keyspace = "system"
	want := func(text, rows string) {
		t.Helper()
		if got := b.must("%s", text); got != rows {
			t.Errorf("%s gave %q, want %q", text, got, rows)
		}
	}
	want("SELECT * FROM ks.large", "0")
	want("SELECT total FROM ks.sums WHERE v = 1", "9")
	want("WITH t AS (SELECT 0 AS v) SELECT sums.total FROM t JOIN ks.sums USING (v) JOIN ks.large USING (v)", "21")
	want("SELECT column_name FROM ks.listed WHERE table_name = 'sums'", "v\ntotal")
	a.must("CREATE OR REPLACE VIEW large AS SELECT v FROM sums WHERE total < 10")
	want("SELECT * FROM ks.large", "1")
	want("DESCRIBE ks.large", "ks | view | large | CREATE VIEW ks.large AS SELECT v FROM sums WHERE total < 10;")
	if all := b.must("DESCRIBE KEYSPACE ks"); strings.Index(all, "VIEW ks.large") <= strings.Index(all, "VIEW ks.sums") {
		t.Errorf("this can't be run again:\n%s", all)
	}
	for text, why := range map[string]string{
		"CREATE VIEW large AS SELECT 1":                      "already exists",
		"CREATE OR REPLACE VIEW t AS SELECT 1":               "is a table",
		"CREATE OR REPLACE VIEW sums AS SELECT * FROM large": "cannot reference itself",
		"CREATE VIEW x AS SELECT nope FROM t":                "line 1:24",
		"CREATE VIEW x AS SELECT k, k FROM t":                "two columns",
		"CREATE VIEW x (a, b) AS SELECT k FROM t":            "2 column names",
		"CREATE VIEW x AS SELECT k FROM t WHERE k = ?":       "bind parameters are not allowed",
		"CREATE VIEW x SELECT 1":                             "expected AS",
		"CREATE VIEW system.x AS SELECT 1":                   "not user-modifiable",
		"CREATE TABLE large (k int PRIMARY KEY)":             "is a view",
		"INSERT INTO large (v) VALUES (1)":                   "is a view",
		"SELECT nope FROM large":                             "nope",
		"DROP VIEW t":                                        "doesn't exist",
	} {
		a.refuses(text, nil, why)
	}
	a.must("DROP VIEW sums")
	a.must("DROP VIEW IF EXISTS sums")
	b.refuses("SELECT * FROM ks.large", nil, "line 1:14 in view ks.large: table ks.sums does not exist")
}

func TestViewsLendNoPermission(t *testing.T) {
	c := startSQL(t, 1, 1, "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer")[0]
	for _, text := range []string{"CREATE TABLE pay (k int PRIMARY KEY, n int MASKED WITH DEFAULT)", "INSERT INTO pay (k, n) VALUES (1, 7)", "CREATE VIEW v AS SELECT n FROM pay", "CREATE ROLE a"} {
		c.must("%s", text)
	}
	a := *c
	a.session = query.Session{Keyspace: "ks", Identity: "a"}
	a.refuses("CREATE VIEW w AS SELECT 1", nil, "no CREATE")
	c.must("GRANT CREATE ON KEYSPACE ks TO a")
	for text, why := range map[string]string{"SELECT * FROM v": "no SELECT", "CREATE VIEW w AS SELECT * FROM v": "no SELECT", "DROP VIEW v": "no DROP", "CREATE OR REPLACE VIEW v AS SELECT 1": "no DROP"} {
		a.refuses(text, nil, why)
	}
	c.must("GRANT SELECT ON pay TO a")
	a.must("CREATE VIEW w AS SELECT * FROM v")
	if got := c.must("SELECT * FROM w") + " " + a.must("SELECT * FROM w"); got != "7 0" {
		t.Errorf("unmasked and masked: %s", got)
	}
}

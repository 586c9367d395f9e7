package integration

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// A probe shows whether a rule holds. A SQL session runs setup and check, and the cell's client runs act between them.
// with and without match the results of act and check. "#" is a fresh name.
type probe struct{ setup, act, check, with, without string }

const (
	plainTable = "CREATE TABLE # (k int PRIMARY KEY, v int, a text)"
	oneRow     = plainTable + "; INSERT INTO # (k, v) VALUES (1, 1)"
	showRows   = "SELECT string_agg(k || '=' || v, ' ' ORDER BY k) FROM #"
	describe   = "DESCRIBE TABLE #"
)

var probes = map[dialect.Rule]probe{
	dialect.SQLFirst:       {oneRow, "SELECT v, count(*) FROM #", "", "^42803", "^SELECT"},
	dialect.SQLFallback:    {plainTable, "INSERT INTO # (k) VALUES (1), (2)", "", "^INSERT", "^error"},
	dialect.SQLDefinitions: {"", "CREATE TABLE $ks.# (k integer, v varchar(3), CONSTRAINT p PRIMARY KEY (k))", "", "^CREATE", "^error"},
	dialect.SQLWrites:      {oneRow, "UPDATE # SET v = 2 WHERE k = 1 -- count", "", "^counted", "^UPDATE"},
	dialect.PostgresTypes:  {"", "SELECT 2147483647 + 1", "", "^22003", "^SELECT"},
	dialect.Collations: {"", `CREATE TABLE # (k int PRIMARY KEY, a text COLLATE "sv-x-icu")`, "",
		"^CREATE", "^(0A000|error)"},
	dialect.SQLComments: {"", "SELECT 4 // 2", "", "^error.*neither an operator", "^SELECT"},
	dialect.SQLTimestamps: {"CREATE TABLE # (k int PRIMARY KEY, at timestamptz)",
		"SELECT at AS type_of FROM # PER PARTITION LIMIT 1", "", "with time zone", "^(bigint|timestamp)$"},
	dialect.TransactionTime: {plainTable, "EXPLAIN SELECT now() FROM #", "", "transaction_timestamp", "now"},
	dialect.PaddedCharacters: {"CREATE TABLE # (k int PRIMARY KEY, c char(3)); INSERT INTO # VALUES (1, 'a')",
		"SELECT c FROM # t", "", "^a  $", "^a$"},
	dialect.PostgresNames:  {"", "SELECT row_to_json(t)::text FROM (SELECT 1 + 1) t", "", `\?column\?`, `1 \+ 1`},
	dialect.TruncatedNames: {"", "SELECT row_to_json(t)::text FROM (SELECT 1 AS " + strings.Repeat("a", 63) + "z) t", "", `a"`, `az"`},

	dialect.QuotedNames:   {"", `CREATE TABLE "#-a" (k int PRIMARY KEY)`, "", "^CREATE", "alphanumeric"},
	dialect.PostgresInput: {oneRow, "SELECT length(coalesce(NULL::bytea, '0x41'))::text FROM #", "", "^4$", "^1$"},
	dialect.PostgresCasts: {oneRow, "SELECT extract(hour FROM '2024-01-02 03:00+02'::timestamp)::text FROM #", "", "^3$", "^1$"},
	dialect.SQLConstants: {"CREATE TABLE # (k int PRIMARY KEY, v double precision)", "INSERT INTO # (k, v) VALUES (1, 7/2) USING TTL 900",
		showRows, "1=3$", "1=3.5$"},
	dialect.ExactTypes: {"", "CREATE TABLE # (k int PRIMARY KEY, v json)", describe, "v text", "v json"},

	dialect.SQLDefinitionsFirst: {oneRow + "; CREATE VIEW #v AS SELECT * FROM #", "DROP TABLE #", "", "^2BP01", "^DROP"},
	dialect.Transactional:       {"", plainTable, describe, "mixed_reads", "CREATE TABLE"},
	dialect.StrictWrites: {oneRow, "INSERT INTO # (k, v) VALUES (1, 2); UPDATE # USING TTL 900 SET v = 3 WHERE k = 2",
		showRows, "^23505.*; 1=1$", "; 1=2 2=3$"},
	dialect.MovableKeys:    {oneRow, "UPDATE # SET k = 2 WHERE k = 1", showRows, "2=1", "1=1"},
	dialect.Constraints:    {plainTable, "ALTER TABLE # ADD CHECK (v > k)", "INSERT INTO # (k, v) VALUES (1, 0)", "23514", "INSERT"},
	dialect.SortedIndexes:  {plainTable, "CREATE INDEX ON # (v)", "EXPLAIN SELECT k FROM # ORDER BY v LIMIT 1", "_idx", "Scan"},
	dialect.DeclaredOrder:  {plainTable, "INSERT INTO # SELECT 1 AS v, 2 AS k", showRows, "1=2", "^42702"},
	dialect.SQLColumnTypes: {"", "CREATE TABLE # (k int PRIMARY KEY, v float)", describe, "v double", "v float"},
	dialect.EmptyKeys: {"CREATE TABLE # (k text PRIMARY KEY, v int)", "INSERT INTO # (k, v) VALUES ('', 1)",
		showRows, "; =1", "may not be empty"},
	dialect.EqualZeros: {"CREATE TABLE # (k double precision PRIMARY KEY, v int)",
		"INSERT INTO # (k, v) VALUES (-0.0, 1) USING TTL 900", showRows, "; 0=1", "; -0=1"},
	dialect.NotNullRows: {"CREATE TABLE # (k int PRIMARY KEY, v int NOT NULL); INSERT INTO # (k, v) VALUES (1, 1)",
		"UPDATE # USING TTL 900 SET v = 2 WHERE k = 1", showRows, "^23502; 1=1", "1=2"},
	dialect.DependentViews: {oneRow + "; CREATE VIEW #v AS SELECT * FROM #", "ALTER TABLE # RENAME TO #n", showRows + "v", "^ALTER TABLE; 1=1", "^(2BP01|error)"},
	dialect.Microseconds:   {"", "CREATE TABLE # (k int PRIMARY KEY, v timestamp)", "SELECT type FROM system_schema.columns WHERE table_name = '#' AND column_name = 'v'", "bigint", "timestamp"},
	dialect.KeyOrder:       {"", plainTable, "EXPLAIN SELECT k FROM # ORDER BY k LIMIT 1", "pkey", "Scan"},
	dialect.DeclaredNames: {plainTable + "; ALTER TABLE # RENAME TO #n", "SELECT indexname FROM pg_indexes i WHERE tablename = '#n'", "",
		`\d_pkey`, "n_pkey"},
	dialect.LastingSequences: {"CREATE TABLE # (k int PRIMARY KEY, v serial); ALTER TABLE # ALTER v DROP DEFAULT", "",
		"SELECT nextval('#_v_seq')::text", "^1$", "^(42P01|error)"},
	dialect.CopiedTypes: {"CREATE TABLE #f (k int PRIMARY KEY, v varchar(1)); CREATE TABLE # AS SELECT v FROM #f", "",
		"INSERT INTO # (v) VALUES ('ab')", "^22001", "^INSERT"},
	dialect.FixedViews: {oneRow + "; CREATE VIEW #v AS SELECT * FROM #; ALTER TABLE # ADD w int", "",
		"SELECT count(w)::text FROM #v", "^(42703|error)", "^0$"},
	dialect.Privileges: {plainTable + "; CREATE ROLE #r; GRANT INSERT, UPDATE, DELETE ON # TO #r", "",
		"SELECT permissions::text FROM system_auth.role_permissions p WHERE role = '#r'", "INSERT", "MODIFY"},
}

// script runs statements, and returns the result or the SQLSTATE of each.
func (c *client) script(text string) (results []string) {
	for statement := range strings.SplitSeq(text, "; ") {
		if statement == "" {
			continue
		}
		got, err := c.run(statement)
		if err == nil {
			err = c.Finish(c.t.Context())
		}
		if err != nil {
			got = cmp.Or(sqlstate.Of(c.Fail(err)), "error: "+err.Error())
		}
		results = append(results, got)
	}
	return results
}

func TestEveryDialectRule(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}; CREATE SCHEMA s; CREATE DATABASE d")
	e, cell := db.Nodes[0].Engine(), 0
	for n, namespace := range []string{dialect.Keyspace: "ks", dialect.Schema: "s", dialect.Database: "d"} {
		owner := connect(t, e, namespace)
		for _, from := range dialect.Table[dialect.FirstOfTables].Clients {
			c := connectAs(t, e, namespace, from)
			for rule, row := range dialect.Table {
				p, ok := probes[dialect.Rule(rule)]
				if cell++; !ok {
					t.Fatalf("this rule has no probe: %s", row.With)
				}
				own := strings.NewReplacer("#", fmt.Sprint("t", cell), "$ks", map[bool]string{false: "ks", true: "nodedb.ks"}[namespace == "d"]).Replace
				prepared := owner.script(own(p.setup))
				got := strings.Join(append(c.script(own(p.act)), owner.script(own(p.check))...), "; ")
				rules := dialect.For(from, dialect.Namespace(n))
				want := rules.Has(dialect.Rule(rule))
				switch dialect.Rule(rule) {
				case dialect.MovableKeys: // only SQL can write that
					want = want && rules.Has(dialect.SQLFallback)
				case dialect.SQLDefinitions: // CQL's grammar lacks its probe
					want = want || rules.Has(dialect.SQLFallback)
				}
				if regexp.MustCompile(p.with).MatchString(got) != want || !want && !regexp.MustCompile(p.without).MatchString(got) {
					t.Errorf("client %v in %s: %.30q should be %v; got %.200q after %v", from, namespace, row.With, want, got, prepared)
				}
			}
		}
	}
}

func TestUsersFunctionComesBeforeALaterBuiltInOne(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE DATABASE d; CREATE TABLE d.t (v text PRIMARY KEY, a inet)")
	db.Exec("CREATE FUNCTION d.host(v text) CALLED ON NULL INPUT RETURNS text LANGUAGE javascript AS 'return v + v'")
	c := connect(t, db.Nodes[0].Engine(), "d")
	c.want("INSERT INTO t VALUES ('x', '192.0.2.1')", "INSERT")
	c.want("SELECT host(v) || host(a) FROM t", "xx192.0.2.1")
}

func TestCQLSyntaxCausesNoUpsertInADatabase(t *testing.T) {
	e := nodetest.Start(t).Nodes[0].Engine()
	connect(t, e, "").script("CREATE DATABASE d")
	c := connect(t, e, "d")
	c.want("CREATE TABLE t (k int, c int, v int, l text[], PRIMARY KEY (k, c))", "CREATE TABLE")
	c.script("CREATE TABLE s (k int, c int, v int STATIC, PRIMARY KEY (k, c)) WITH transactional_mode = 'full'")
	const insert = "INSERT INTO t (k, c, v, l) VALUES (1, 1, 1, ['a'])"
	for _, test := range [][2]string{
		{"BEGIN; " + insert + "; " + insert + "; ROLLBACK", "[BEGIN INSERT 23505 ROLLBACK]"},
		{insert + `; INSERT INTO t JSON '{"k": 1, "c": 1}'`, "[INSERT 23505]"},
		{"BEGIN; DELETE FROM t; " + insert + "; COMMIT", "[BEGIN DELETE INSERT COMMIT]"},
		{"UPDATE t SET v = 2, l = ['b'] WHERE k IN (1, 2) AND c IN (1, 2)", "[UPDATE]"},
		{"SELECT string_agg(concat(k, c, v), ' ') FROM t", "[112]"},
		{"INSERT INTO s (k, c) VALUES (1, 1), (1, 2); UPDATE s USING TTL 900 SET v = 3 WHERE k IN (1, 2)", "[INSERT UPDATE]"},
		{"BEGIN; INSERT INTO s (k, c) VALUES (3, 1); UPDATE s USING TTL 900 SET v = 4 WHERE k IN (2, 3); COMMIT", "[BEGIN INSERT UPDATE COMMIT]"},
		{"UPDATE s USING TTL 900 SET v = 5 WHERE k = 2; SELECT string_agg(concat(k, c, v), ' ' ORDER BY k, c) FROM s", "[UPDATE 113 123 314]"},
	} {
		if got := fmt.Sprint(c.script(test[0])); got != test[1] {
			t.Errorf("%s: got %s, want %s", test[0], got, test[1])
		}
	}
	p, err := c.Plan(t.Context(), dialect.SQL, "UPDATE t SET l = ['c'] WHERE k IN (1, 2) AND c IN (1, 2)", nil)
	if err != nil {
		t.Fatal(err)
	}
	c.want("ALTER TABLE t ADD more int", "ALTER TABLE")
	if p, err = c.Start(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	res, err := c.Run(t.Context(), p, &query.Params{Level: c.Level(), Timestamp: query.NoTimestamp})
	if err != nil || res.Rows[len(res.Rows)-1] != 1 {
		t.Errorf("planned again, the UPDATE gives %v, %v; want a count of 1", res, err)
	}
	if p, err = c.Plan(t.Context(), dialect.Auto, "DELETE FROM t WHERE k = 9 AND c = 9", nil); err == nil {
		res, err = c.Run(t.Context(), p, &query.Params{Level: c.Level(), Timestamp: query.NoTimestamp})
	}
	if err != nil || res.RowCount != 1 || res.Rows[len(res.Rows)-1] != 0 {
		t.Errorf("prepared in the language auto, the DELETE gives %v, %v; want a count of 0", res, err)
	}
}

func TestInsertJSONEvaluatesSQLDefaults(t *testing.T) {
	c := connect(t, nodetest.Start(t).Nodes[0].Engine(), "s")
	c.script("CREATE SCHEMA s; CREATE TABLE t (k int PRIMARY KEY, d text DEFAULT md5(random()::text))")
	c.want(`INSERT INTO t JSON '{"k": 1}' DEFAULT UNSET`, "INSERT")
	c.want("SELECT length(d)::text FROM t", "32")
}

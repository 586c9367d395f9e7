package integration

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/dialect"
)

// eachClient runs a test for each kind of client, inside and outside the database d. The test's statements have $d for
// the schema public of that database, $s for a schema, $ks for a keyspace, and # for a fresh name.
func eachClient(t *testing.T, test func(t *testing.T, from dialect.Client, owner, c func(string) string)) {
	db := nodetest.Start(t)
	db.Exec("CREATE KEYSPACE ks; CREATE SCHEMA s; CREATE DATABASE d")
	e, n := db.Nodes[0].Engine(), 0
	for _, from := range dialect.Table[dialect.FirstOfTables].Clients {
		for _, entered := range []string{"ks", "d"} {
			if entered == "d" && from != (dialect.Client{Interface: dialect.Postgres, Language: dialect.SQL}) {
				continue
			}
			n++
			runner := func(c *client, names ...string) func(string) string {
				expand := strings.NewReplacer(append(names, "#", fmt.Sprint("t", n))...)
				return func(text string) string { return strings.Join(c.script(expand.Replace(text)), "; ") }
			}
			names := []string{"$d", "d", "$s", "s", "$ks", "ks"}
			owner := runner(connect(t, e, "ks"), names...)
			if entered == "d" {
				names = []string{"$d", "public", "$s", "nodedb.s", "$ks", "nodedb.ks"}
			}
			t.Run(fmt.Sprint(from, "in", entered), func(t *testing.T) {
				test(t, from, owner, runner(connectAs(t, e, entered, from), names...))
			})
		}
	}
}

func wantMatch(t *testing.T, what, got, pattern string) {
	t.Helper()
	if !regexp.MustCompile("^(" + pattern + ")$").MatchString(got) {
		t.Errorf("%s: got %q, want %q", what, got, pattern)
	}
}

func TestNoClientReplacesARowOfADatabase(t *testing.T) {
	eachClient(t, func(t *testing.T, _ dialect.Client, owner, c func(string) string) {
		owner("CREATE TABLE $d.# (k int PRIMARY KEY, v int) WITH comment = 'CQL reads this'; INSERT INTO $d.# (k, v) VALUES (1, 1)")
		owner("CREATE TABLE $d.#p (k int PRIMARY KEY, v int) WITH transactional_mode = 'off'")
		const insert = "INSERT INTO $d.# (k, v) VALUES (1, 2)"
		for _, step := range [][2]string{
			{insert, "23505"},
			{insert + " USING TTL 900", "23505"},
			{insert + " USING TIMESTAMP 5", "23505"},
			{`INSERT INTO $d.# JSON '{"k": 1, "v": 2}'`, "23505"},
			{"BEGIN BATCH " + insert + " APPLY BATCH", "23505"},
			{"UPDATE $d.# SET v = 2 WHERE k = 2", "UPDATE"},
			{"UPDATE $d.#p SET v = 2 WHERE k = 2", "UPDATE|.*Add IF EXISTS.*"},
			{"UPDATE $d.#p USING TTL 900 SET v = 2 WHERE k = 2", ".*Add IF EXISTS.*"},
			{"UPDATE $d.#p SET v = 2 WHERE k = 2 IF EXISTS", "UPDATE"},
		} {
			wantMatch(t, step[0], c(step[0]), step[1])
		}
		const rows = "SELECT string_agg(k || '=' || v, ' ' ORDER BY k) FROM (SELECT * FROM $d.# UNION ALL SELECT * FROM $d.#p) t"
		wantMatch(t, "the rows", owner(rows), "1=1")
		c(`INSERT INTO $d.# JSON '{"k": 1, "v": 3}' USING UPSERT; UPDATE $d.# USING TTL 900 AND UPSERT SET v = 4 WHERE k = 2`)
		c("UPDATE $d.#p USING UPSERT SET v = 5 WHERE k = 3")
		wantMatch(t, "the rows after USING UPSERT", owner(rows), "1=3 2=4 3=5")
	})
}

func TestAConstantHasItsTablesValue(t *testing.T) {
	const refused = "42P08"
	cases := []struct{ column, constant, inSQL, inCQL string }{
		{"d", "7/2", "3", "3.5"},
		{"d", "0.1 + 0.2", "0.3", "0.30000000000000004"},
		{"d", "log(100)", "2", `4.60517\d+`},
		{"i", "cast(1.5 AS int)", "2", "1"},
		{"day", "'20240102'", "2024-01-02", ".* BC"},
		{"tm", "'100000'", "10:00:00", "00:00:00.0001"},
	}
	eachClient(t, func(t *testing.T, from dialect.Client, owner, c func(string) string) {
		for _, in := range []string{"$ks", "$s", "$d"} {
			owner("CREATE TABLE " + in + ".# (k int PRIMARY KEY, d double precision, i int, day date, tm time)")
			for k, test := range cases {
				insert := fmt.Sprintf("INSERT INTO %s.# (k, %s) VALUES (%d, %s)", in, test.column, k, test.constant)
				stored := fmt.Sprintf("SELECT %s::text FROM %s.# WHERE k = %d", test.column, in, k)
				switch {
				case in != "$ks":
					wantMatch(t, insert, c(insert)+" "+owner(stored), "INSERT "+test.inSQL)
					owner(fmt.Sprintf("UPDATE %s.# SET %s = null WHERE k = %d IF %[2]s = %[4]s", in, test.column, k, test.constant))
					wantMatch(t, "the condition of "+insert, owner(stored+" AND "+test.column+" IS NOT NULL"), "SELECT")
				case dialect.For(from, dialect.Keyspace).Has(dialect.SQLWrites):
					wantMatch(t, insert, c(insert)+" "+owner(stored), refused+" SELECT")
				default:
					wantMatch(t, insert, c(insert)+" "+owner(stored), "INSERT "+test.inCQL)
				}
			}
		}
	})
}

func TestNoClauseChangesAConstantOfAKeyspace(t *testing.T) {
	c := startMatching(t, `CREATE TABLE ks.t (k int PRIMARY KEY, i int, d double, n decimal, s text, at timestamp, tm time);
		CREATE TABLE ks.keyed (d double PRIMARY KEY); INSERT INTO ks.t (k, d, n) VALUES (1, 0.0, 2.5)`)
	for _, test := range [][2]string{
		{"d", "7/2"}, {"d", "0.1 + 0.2"}, {"n", "1/3"}, {"i", "CAST(2.7 AS int)"}, {"s", "CAST(1.50 AS text)"},
		{"at", "'20240102'"}, {"tm", "'030405'"},
	} {
		for _, form := range []string{
			"INSERT INTO t (k, %s) VALUES (2, %s), (3, NULL)", "INSERT INTO t (k, %s) VALUES (2, %s) RETURNING k",
			"UPDATE t SET %s = %s WHERE k = 1 RETURNING k", "SELECT k FROM t WHERE %s = %s ORDER BY i",
			"DELETE FROM t WHERE %s = %s",
		} {
			c.want(fmt.Sprintf(form, test[0], test[1]), "42P08")
		}
	}
	c.want("DELETE FROM keyed WHERE d = 7/2", "42P08")
	c.want("SELECT k::text FROM t WHERE n = 10/4.0 AND d = -0.0", "1")
	c.script("INSERT INTO t (k, i, d, s) VALUES (2, 7/2, 7/2.0, '007'), (3, -1, 1 + 1, '')")
	c.want("SELECT string_agg(concat_ws(',', i, d, s), ' ' ORDER BY k) FROM t WHERE k > 1", "3,3.5,007 -1,2,")
}

func TestSQLFollowsTheTableAndNotTheSession(t *testing.T) {
	eachClient(t, func(t *testing.T, from dialect.Client, owner, c func(string) string) {
		if !dialect.For(from, dialect.Keyspace).Has(dialect.SQLFallback) {
			return
		}
		for in, want := range map[string]string{"$ks": `\\x41 01 2 1`, "$d": `\\x30783431 03 2.5 0`} {
			owner("CREATE TABLE " + in + ".# (k int PRIMARY KEY, b bytea, at timestamptz, d double precision, c char(3))")
			const values = "'0x41', '2024-01-02 03:00+02'::timestamp, round(5) / 2, 'a'"
			wantMatch(t, in, c("INSERT INTO "+in+".# (k, b, at, d, c) VALUES (1, "+values+"), (2, "+values+")"), "INSERT")
			got := c("SELECT concat_ws(' ', b, to_char(at, 'HH24'), d, (c LIKE 'a')::int) FROM " + in + ".# t WHERE k = 1")
			wantMatch(t, in, got, want)
		}
	})
}

func TestTwoSlashesHideNoCondition(t *testing.T) {
	eachClient(t, func(t *testing.T, _ dialect.Client, owner, c func(string) string) {
		owner("CREATE TABLE $ks.# (k int PRIMARY KEY, n int); INSERT INTO $ks.# (k, n) VALUES (1, 1), (2, 2)")
		wantMatch(t, "the UPDATE", c("UPDATE $ks.# SET n = 100 // 2 WHERE k = 1"), "(?s)(error|42601).*")
		wantMatch(t, "the sum", owner("SELECT sum(n)::text FROM $ks.#"), "3")
	})
}

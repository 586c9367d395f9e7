package conformance

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	pgsettings "github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
)

// TestLocalShortcuts compares the shortcuts that need a node, and statements that the random ones lack.
func TestLocalShortcuts(t *testing.T) {
	nodes := startCluster(t, 1)
	for name, compare := range map[string]func(*testing.T, *comparison){
		"frames": compareFrames, "calls": compareCalls, "writes": compareWrites, "descending": compareDescending,
		"past": comparePast,
	} {
		t.Run(name, func(t *testing.T) { compare(t, &comparison{t: t, nodes: nodes}) })
	}
}

// askSQL returns the rows of a statement of the PostgreSQL port, or its SQLSTATE.
func (c *comparison) askSQL(text string) string {
	session := &query.Session{Keyspace: "d", Internal: true, Language: query.LanguageSQL}
	session.Settings = &pgsettings.Session{Postgres: true, Database: pgsettings.DefaultDatabase}
	params := &query.Params{Level: consistency.Quorum, Timestamp: query.NoTimestamp}
	var res *query.Result
	planned, err := c.nodes[0].Engine().PlanSQL(c.t.Context(), session, text, nil)
	if err == nil {
		res, err = c.nodes[0].Engine().Run(c.t.Context(), session, planned, params)
	}
	if err == nil {
		return fmt.Sprintf("%q", rowsOf(res, false))
	}
	if !strings.HasPrefix(sqlstate.Of(err), "2") && sqlstate.Of(err) != "42P08" { // only values may be wrong, or ambiguous
		c.t.Errorf("%s: %s %v", text, sqlstate.Of(err), err)
	}
	return sqlstate.Of(err)
}

// Of equal extremes, such as 1.0 and 1.00, the order of the rows chooses one. Sums of floats are left out: their
// rounding depends on how the rows are bracketed.
func compareFrames(t *testing.T, c *comparison) {
	shortcuttest.Compare(t, fault.WindowFrames, 60, func(random *rand.Rand) string {
		call := shortcuttest.Pick(random, "max(d)", "min(d)", "sum(d)", "avg(i)", "count(d)", "any_value(i)", "max_by(i, d)",
			"bit_xor(i)", "var_pop(d)", "string_agg(i::text, '')", "min(d) FILTER (WHERE i % 3 > 0)")
		text := fmt.Sprintf("SELECT %s OVER (PARTITION BY i / 100 ORDER BY i / %d %s BETWEEN %s PRECEDING AND %s %s) "+
			"FROM (SELECT i, round(nullif(i %% 4, 2)::numeric, i %% 7) d FROM generate_series(1, 150) i) t",
			call, 1+random.IntN(3), shortcuttest.Pick(random, "ROWS", "RANGE", "GROUPS"),
			shortcuttest.Pick(random, "UNBOUNDED", "2", "40", "50"),
			shortcuttest.Pick(random, "CURRENT ROW", "1 PRECEDING", "35 FOLLOWING", "UNBOUNDED FOLLOWING"),
			shortcuttest.Pick(random, "", "", "EXCLUDE CURRENT ROW", "EXCLUDE TIES"))
		return text + c.askSQL(text)
	})
}

func compareCalls(t *testing.T, c *comparison) {
	shortcuttest.Compare(t, fault.OneCall, 40, func(random *rand.Rand) string {
		call := shortcuttest.Pick(random, "generate_series(1, nullif(i, 2))", "generate_series(1, 5, i)", "generate_series(1, 700 * i)",
			"unnest(ARRAY[i, NULL])", "unnest(string_to_array(repeat('a,', i), ','))")
		text := shortcuttest.Pick(random, "SELECT i, # FROM generate_series(@, 3) i",
			"SELECT * FROM generate_series(@, 3) i, # WITH ORDINALITY g", "SELECT * FROM generate_series(@, 3) i, # g LIMIT 3")
		text = strings.NewReplacer("#", call, "@", strconv.Itoa(random.IntN(2))).Replace(text)
		return text + c.askSQL(text)
	})
}

// Each answer has a partition of its own, so no statement finds the plan of an earlier one.
func compareWrites(t *testing.T, c *comparison) {
	c.must("CREATE TABLE w (k int, c int, s int STATIC, i int, y tinyint, f float, n decimal, x text, a ascii, o boolean, " +
		"b blob, PRIMARY KEY (k, c))")
	partition := 0
	shortcuttest.Compare(t, fault.CQLWrites, 150, func(random *rand.Rand) (answer string) {
		partition++
		key := strconv.Itoa(partition)
		for range 4 {
			column, value, _ := strings.Cut(shortcuttest.Pick(random, "s=1", "s=null", "i=-7", "i=null", "i=2147483648", "i=1.5",
				"y=-128", "y=128", "f=0.1", "f=16777217", "f=-0.0", "f=1e39", "f=1e-50", "n=1.50", "n=1e3", "n=-0.0",
				"f=-0", "f=1.00000005960464477539062501", "n=-12.", "f=0."+strings.Repeat("0", 50)+"1", "x=''",
				"x='it''s'", `x='\n'`, "a='a'", "o=true", "b=0x", "b=0x00ff"), "=")
			text := shortcuttest.Pick(random, "INSERT INTO w (k, c, COLUMN) VALUES (KEY, #, VALUE)",
				"UPDATE w SET COLUMN = VALUE WHERE k = KEY AND c = #", "UPDATE w SET COLUMN = VALUE WHERE k = KEY AND c IN (#, 2)",
				"DELETE FROM w WHERE k = KEY AND c = #", "DELETE FROM w WHERE k = KEY AND c > #", "DELETE FROM w WHERE k = KEY")
			text = strings.NewReplacer("COLUMN", column, "VALUE)", value+")", "= VALUE", "= "+value,
				"#", strconv.Itoa(random.IntN(2))).Replace(text)
			outcome := c.askSQL(strings.Replace(text, "KEY", key, 1))
			if outcome == "[]" && strings.HasPrefix(text, "INSERT") { // CQL's plan has no count, and the port reports one row
				outcome = `["0x0000000000000001"]`
			}
			answer += text + outcome + c.askSQL("SELECT c, s, i, y, f, n, x, a, o, b FROM w WHERE k = "+key) + "\n"
		}
		return answer
	})
}

func compareDescending(t *testing.T, c *comparison) {
	c.must("CREATE TABLE o (k int PRIMARY KEY, v int) WITH ordered = true")
	c.must("CREATE INDEX ON o (v)")
	for k := range 60 {
		c.must(fmt.Sprintf("UPDATE o SET v = %d WHERE k = %d", k%3, k))
		if k%7 == 0 {
			c.must(fmt.Sprintf("DELETE v FROM o WHERE k = %d", k))
		}
	}
	shortcuttest.Compare(t, fault.OnlyRows, 100, func(random *rand.Rand) string {
		s := &trial{level: consistency.One}
		s.Statement = fmt.Sprintf("SELECT %s FROM o WHERE k < %d %s ORDER BY k DESC LIMIT %d ALLOW FILTERING",
			shortcuttest.Pick(random, "*", "k", "DISTINCT k", "count(*)"), random.IntN(70),
			shortcuttest.Pick(random, "", "", "AND k >= 20", "AND v = 1"), 1+random.IntN(70))
		s.Options = shortcuttest.Pick(random, "", "page=1", "page=7")
		rows, err := c.ask(s)
		return fmt.Sprint(s.Statement, s.Options, rows, err)
	})
}

func comparePast(t *testing.T, c *comparison) {
	c.must("CREATE TABLE h (p int, c int, s int STATIC, v int, m map<int, int>, PRIMARY KEY (p, c)) WITH history = '1h'")
	var moments []string
	writes := rand.New(rand.NewPCG(1, 1))
	for i := range 40 {
		text := shortcuttest.Pick(writes, "INSERT INTO h (p, c, s, v) VALUES (1, #, @, @)", "UPDATE h SET s = @ WHERE p = 1",
			"UPDATE h SET m[@] = 1 WHERE p = 1 AND c = #", "UPDATE h SET m = {@: 2} WHERE p = 1 AND c = #",
			"UPDATE h USING TTL 600 SET v = @ WHERE p = 1 AND c = #", "DELETE v FROM h WHERE p = 1 AND c = #",
			"DELETE FROM h WHERE p = 1 AND c = #", "DELETE FROM h WHERE p = 1 AND c > #", "DELETE FROM h WHERE p = 1")
		c.must(strings.NewReplacer("#", strconv.Itoa(writes.IntN(3)), "@", strconv.Itoa(i)).Replace(text))
		moments = append(moments, time.Now().UTC().Format(time.RFC3339Nano))
	}
	shortcuttest.Compare(t, fault.PastRows, 200, func(random *rand.Rand) string {
		s := &trial{level: consistency.Quorum}
		s.Statement = fmt.Sprintf("SELECT s, v, m, writetime(v) FROM h AS OF SYSTEM TIME '%s' WHERE p = 1 AND c = %d",
			shortcuttest.Pick(random, moments...), random.IntN(3))
		rows, err := c.ask(s)
		if err != nil {
			t.Fatalf("%s: %v", s.Statement, err)
		}
		return fmt.Sprint(s.Statement, rows)
	})
}

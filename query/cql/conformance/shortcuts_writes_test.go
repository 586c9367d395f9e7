package conformance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
)

// In oneRowStatements, @ is the schema, and each # is a small random number.
var oneRowStatements = []string{
	"INSERT INTO @.t (k, n, s) VALUES (#, #, 'a#')",
	"INSERT INTO @.t (k, n) VALUES (nullif(#, 0), nullif(#, 1)) RETURNING *",
	"INSERT INTO @.t (k, s) VALUES (#, 'a#') ON CONFLICT DO NOTHING RETURNING id",
	"INSERT INTO @.t AS t (k, n) VALUES (#, nullif(#, 1)) ON CONFLICT (k) DO UPDATE SET n = t.n + excluded.n RETURNING *",
	"INSERT INTO @.t AS t (k, s) VALUES (#, 'a#') ON CONFLICT (s) DO UPDATE SET n = # WHERE t.n > # RETURNING k, twice",
	"UPDATE @.t SET n = n + 6 / # WHERE k = # RETURNING n, twice + 1, s",
	"UPDATE @.t SET n = nullif(#, 0), s = repeat('b', 2 * #) WHERE k = # AND n >= #",
	"UPDATE @.t SET n = # WHERE k = # AND k > #",
	"UPDATE @.t SET n = # WHERE k = # AND # = #",
	"UPDATE @.t SET n = # WHERE k = 4294967297",
	"UPDATE @.t SET k = #, n = # WHERE k = # RETURNING k, id",
	"DELETE FROM @.t WHERE k = # AND (n > # OR s IS NULL) RETURNING *",
	"INSERT INTO @.child VALUES ('p', #, #)",
	"UPDATE @.child SET k = nullif(#, 0) WHERE p = 'p' AND c = # RETURNING *",
	"DELETE FROM @.child WHERE p = 'p' AND c = #",
	"INSERT INTO @.bag (n) VALUES (#) RETURNING n",
}

// oneRowWrites sends the same writes to two schemas, to one of them without the shortcut.
func (c *comparison) oneRowWrites() {
	const rounds = 8
	c.writeBoth("CREATE SCHEMA @")
	c.writeBoth("CREATE TABLE @.t (k int PRIMARY KEY, id serial, n int NOT NULL DEFAULT 1 CHECK (n < 7), " +
		"s varchar(3) UNIQUE, twice int GENERATED ALWAYS AS (2 * n) STORED)")
	c.writeBoth("CREATE TABLE @.child (p text, c bigint, k int REFERENCES @.t ON DELETE CASCADE, PRIMARY KEY (p, c))")
	c.writeBoth("CREATE TABLE @.bag (n int)")
	random := rand.New(rand.NewPCG(c.seed, 1))
	for range rounds {
		for _, text := range oneRowStatements {
			for strings.Contains(text, "#") {
				text = strings.Replace(text, "#", strconv.Itoa(random.IntN(3)), 1)
			}
			c.writeBoth(text)
		}
		c.writeBoth("SELECT *, (SELECT sum(n) FROM @.bag) FROM @.t FULL JOIN @.child USING (k) ORDER BY k, c")
	}
}

func (c *comparison) writeBoth(text string) { c.writeWithAndWithout(fault.OneWrite, text) }

// writeWithAndWithout is writeBoth for any shortcut. It returns the rows, or the SQLSTATE and the message.
func (c *comparison) writeWithAndWithout(shortcut *fault.Shortcut, text string) []string {
	answer := func(schema string, on bool) []string {
		shortcut.Switch(on)
		session := &query.Session{Internal: true, Language: query.LanguageSQL}
		params := &query.Params{Level: consistency.Quorum, Timestamp: query.NoTimestamp}
		res, err := c.nodes[0].Engine().Query(c.t.Context(), session, strings.ReplaceAll(text, "@", schema), params)
		if err == nil {
			return rowsOf(res, false)
		}
		if !strings.HasPrefix(sqlstate.Of(err), "2") { // only values and constraints may be wrong
			c.t.Errorf("%s: %v", text, err)
		}
		return []string{sqlstate.Of(err), strings.ReplaceAll(err.Error(), schema, "@")}
	}
	slow, fast := answer("slow", false), answer("fast", true)
	if !slices.Equal(fast, slow) {
		c.t.Errorf("seed %d: %s\nfast %q\nslow %q", c.seed, text, fast, slow)
	}
	return fast
}

// singleKeys writes by keys of all sizes, with and without the shortcut. The limit on a clustering key is on the sum of
// its values, however they are given.
func (c *comparison) singleKeys() {
	defer fault.SingleKey.Switch(true)
	long := "'" + strings.Repeat("a", 40_000) + "'"
	var answers [2][]string
	for i := range answers {
		fault.SingleKey.Switch(i == 1)
		c.must("CREATE TABLE keys (k text, l int, a text, b text, v int, PRIMARY KEY ((k, l), a, b)) " +
			"WITH CLUSTERING ORDER BY (a DESC, b ASC)")
		random := rand.New(rand.NewPCG(c.seed, 1))
		for n := range 150 {
			text := shortcuttest.Pick(random, "INSERT INTO keys (k, l, a, b, v) VALUES (#, 1, #, #, @)",
				"UPDATE keys SET v = @ WHERE k = # AND l = 1 AND a = # AND b = #",
				"UPDATE keys SET v = @ WHERE k = # AND l = 1 AND a = # AND b IN (#, #)",
				"UPDATE keys SET v = @ WHERE k = # AND l IN (1, 2) AND a IN (#, #) AND b = #",
				"DELETE FROM keys WHERE k = # AND l = 1 AND a = # AND b > #")
			for strings.Contains(text, "#") {
				text = strings.Replace(text, "#", shortcuttest.Pick(random, "''", "'a'", "'b'", "'c'", long, long, "null"), 1)
			}
			_, err := c.ask(&trial{Step: Step{Statement: strings.ReplaceAll(text, "@", strconv.Itoa(n))}, level: consistency.All})
			answers[i] = append(answers[i], fmt.Sprintf("%d: %.200v", n, err))
		}
		rows, err := c.ask(&trial{Step: Step{Statement: "SELECT token(k, l), v FROM keys"}, level: consistency.All})
		if err != nil || len(rows) < 10 {
			c.t.Fatal(rows, err)
		}
		answers[i] = append(answers[i], strings.Join(rows, ", "))
		c.must("DROP TABLE keys")
	}
	for n, slow := range answers[0] {
		if fast := answers[1][n]; fast != slow {
			c.t.Errorf("seed %d:\nfast %s\nslow %s", c.seed, fast, slow)
		}
	}
}

// wholeTerms writes to two tables with sorted indexes, to one of them without the shortcut, and reads by the indexes.
// REQUIRES: the schemas of writeWithAndWithout don't exist.
func (c *comparison) wholeTerms() {
	write := func(text string) { c.writeWithAndWithout(fault.WholeTerms, text) }
	write("CREATE SCHEMA @")
	write("CREATE TABLE @.one (k int PRIMARY KEY, a int, b int)")
	write("CREATE TABLE @.two (k int PRIMARY KEY, a int, b int)")
	write("CREATE INDEX ON @.one (a DESC)")
	write("CREATE INDEX ON @.two (a, b)")
	random := rand.New(rand.NewPCG(c.seed, 1))
	for range 80 {
		text := shortcuttest.Pick(random, "INSERT INTO T VALUES (#, nullif(#, 0), #) ON CONFLICT DO NOTHING",
			"INSERT INTO T (k, b) VALUES (#, #) ON CONFLICT DO NOTHING", "UPDATE T SET a = nullif(#, 0), b = # WHERE k = #",
			"UPDATE T SET a = # WHERE k = #", "UPDATE T SET b = # WHERE k = #", "DELETE FROM T WHERE k = #")
		for strings.Contains(text, "#") {
			text = strings.Replace(text, "#", strconv.Itoa(random.IntN(3)), 1)
		}
		table := shortcuttest.Pick(random, " @.one ", " @.two ")
		write(strings.Replace(text, " T ", table, 1))
		for _, condition := range []string{"a IS NULL", "a = 1", "a = 2 AND b = " + strconv.Itoa(random.IntN(3))} {
			write("SELECT * FROM" + table + "WHERE " + condition + " ORDER BY k")
		}
	}
}

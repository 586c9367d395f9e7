package conformance

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/fault"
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

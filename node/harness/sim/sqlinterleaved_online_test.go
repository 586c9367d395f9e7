package sim

import (
	"flag"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

var onlyOnline = flag.Bool("online", false, "TestInterleavedSchemaChanges runs only its seeds of online migrations")

// isOnline selects the interleavings that run large batches and online schema changes beside small writes.
func isOnline(seed uint64) bool { return seed%5 >= 3 }

// interleavedSizes returns the sizes of a seed. Unless a flag gives them, each batch exceeds one round.
func interleavedSizes(seed uint64) sizes.Choice {
	if !isOnline(seed) || sizes.Current() != "" {
		return sizesOf(seed)
	}
	const limit = "transaction.MaxRoundPartitions="
	others := slices.DeleteFunc(sizesOf(seed).Changes(), func(c string) bool { return strings.HasPrefix(c, limit) })
	return sizes.List(append(others, limit+"7"))
}

// allEight is a probe of eight rows. It is negative if only some of them match.
func allEight(condition string) string {
	return "SELECT CASE count(*) WHEN 8 THEN 1 ELSE -count(*) END FROM pg.@ WHERE " + condition
}

const (
	countRows = "SELECT count(*) FROM pg.@ WHERE "
	inTrail   = "trail LIKE '% #%'"
	addToRows = "UPDATE pg.@ SET trail = trail || ' #'"
	// setNull leaves a word in the trail, so that the trail tells which rows have lost the default of d.
	setNull    = "UPDATE pg.@ SET d = NULL, trail = trail || ' # null'"
	addDefault = "ALTER TABLE pg.@ ADD d int DEFAULT 7"
)

// The rows 11 to 20 are never deleted. Each UPDATE of a batch has the rows 15 to 18, which no small write has.
// The rows 31 to 38 come and go.
var (
	onlineBatches = [][2]string{
		{addToRows + " WHERE k BETWEEN 11 AND 18", allEight(inTrail)},
		{addToRows + ", u = u + 100 WHERE k BETWEEN 13 AND 20", allEight(inTrail)},
		{addToRows + ", v = ?, parent = ? WHERE k BETWEEN 11 AND 18", allEight(inTrail)},
		{setNull + " WHERE k BETWEEN 13 AND 20", allEight(inTrail)},
		{"INSERT INTO pg.@ (k, u, v, parent) SELECT #0 + i, #0 + i, ? - 1, ? FROM generate_series(1, 8) i",
			allEight("k / 10 = #")},
		{"INSERT INTO pg.@ (k, u, v) SELECT #0 + i, 110 + i, 1 FROM generate_series(1, 8) i", allEight("k / 10 = #")},
		{"INSERT INTO pg.@ (k, u, v) SELECT i, i, ? FROM generate_series(31, 38) i ON CONFLICT (k) DO UPDATE SET v = ?"},
		{"DELETE FROM pg.@ WHERE k BETWEEN 31 AND 38"},
	}
	onlineSmall = [][2]string{
		{addToRows + " WHERE k = 1?", countRows + inTrail},
		{addToRows + ", u = 11?, v = ? - 1 WHERE k = 1?", countRows + inTrail},
		{setNull + " WHERE k = 1?", countRows + inTrail},
		{"INSERT INTO pg.@ (k, u, v, parent) VALUES (#, 11?, ?, 3?)", countRows + "k = #"},
		{"INSERT INTO pg.@ (k, u, v, d, trail) VALUES (#, #, 1, NULL, 'null')", countRows + "k = #"},
		{"INSERT INTO pg.@ (k, u, v) VALUES (3?, #, ?) ON CONFLICT (k) DO UPDATE SET u = 3?"},
		{"SELECT count(DISTINCT trail) FROM pg.@ WHERE k BETWEEN 15 AND 18"},
		{"SELECT count(DISTINCT trail) FROM pg.@ WHERE k IN (15, 16, 17, 18)"},
	}
	onlineChanges = [][]string{
		{addDefault, "CREATE INDEX CONCURRENTLY @_d ON pg.@ (d)"},
		{"CREATE UNIQUE INDEX CONCURRENTLY @_u ON pg.@ (u)"},
		{"CREATE INDEX CONCURRENTLY @_v ON pg.@ (v)"},
		{"ALTER TABLE pg.@ ADD CONSTRAINT positive CHECK (v > 0) NOT VALID", "ALTER TABLE pg.@ VALIDATE CONSTRAINT positive"},
		{"ALTER TABLE pg.@ ADD CONSTRAINT link FOREIGN KEY (parent) REFERENCES pg.a NOT VALID",
			"ALTER TABLE pg.@ VALIDATE CONSTRAINT link"},
	}
)

// prepareOnline adds the rows of the batches and some of the schema changes, and chooses the statements.
func (r *interleaving) prepareOnline(random *rand.Rand) {
	r.tables = [][]string{{"a"}, {"a", "b", "b", "b"}}[random.IntN(2)]
	busiest := r.tables[len(r.tables)-1]
	run := func(table, text string) { r.play("SQL: " + strings.ReplaceAll(text, "@", table)) }
	for _, table := range slices.Compact(slices.Clone(r.tables)) {
		run(table, "INSERT INTO pg.@ (k, u, v, trail) SELECT i, i, 1, '' FROM generate_series(11, 38) i "+
			"WHERE i NOT BETWEEN 21 AND 30")
	}
	r.statements = r.statements[:2]
	for _, list := range [][][2]string{onlineBatches, onlineBatches, onlineSmall, onlineSmall, onlineSmall} {
		r.statements = append(r.statements, list[random.IntN(len(list))])
	}
	// Two changes are left to the clients. Some of the others have been begun before.
	for i, n := range random.Perm(len(onlineChanges)) {
		if steps := onlineChanges[n]; i < 2 {
			for _, text := range steps {
				r.changes = append(r.changes, strings.ReplaceAll(text, "@", busiest))
			}
		} else if steps[0] == addDefault || random.IntN(2) == 0 {
			run(busiest, strings.Replace(steps[0], " CONCURRENTLY", "", 1))
		}
	}
}

// checkDefault requires that exactly the rows which were set to NULL have lost the default.
func (r *interleaving) checkDefault(count string) {
	const nulled = "coalesce(trail, '') LIKE '%null%'"
	r.expect(count+"d + 0 IS DISTINCT FROM CASE WHEN NOT "+nulled+" THEN 7 END", "0")
	r.expect(count+"d IS NULL", r.ask(count+nulled))
	r.expect(count+"d = 7", r.ask(count+"NOT "+nulled))
}

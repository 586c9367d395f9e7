package conformance

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// newRows runs the same large INSERTs in two schemas, of which one gets all rows through the transaction's buffer.
func (c *comparison) newRows() {
	defer func(was int) { transaction.MaxSharedRows = was }(transaction.MaxSharedRows)
	transaction.MaxSharedRows = 0
	rows := 6000
	if sizes.Current() != "" {
		rows = 300
	}
	series := fmt.Sprintf("generate_series(1, %d)", rows)
	for _, step := range []struct {
		text  string
		fails bool
	}{
		{text: "CREATE SCHEMA IF NOT EXISTS @"},
		{text: "CREATE TABLE @.bulk (k int, c int, n int NOT NULL, tags text[], PRIMARY KEY (k, c))"},
		{text: "INSERT INTO @.bulk (k, c, n) VALUES (0, 0, 0), (-1, -1, 0), (7, 7, 7)"},
		{text: "DELETE FROM @.bulk WHERE k IN (7, 9)"},
		{text: "ALTER TABLE @.bulk ADD later int DEFAULT 5"},
		{text: "ALTER TABLE @.bulk ALTER later DROP DEFAULT"},
		{text: "INSERT INTO @.bulk (k, c, n) SELECT i, i, 1 FROM " + series + " i UNION ALL SELECT -1, -1, 1", fails: true},
		{text: "INSERT INTO @.bulk (k, c, n) SELECT i, i, 1 FROM " + series + " i UNION ALL SELECT 1, 1, 1", fails: true},
		{text: fmt.Sprintf("INSERT INTO @.bulk (k, c, n) SELECT least(i, %d), 1, 1 FROM %s i", rows-1, series), fails: true},
		{text: "INSERT INTO @.bulk (k, c, n, tags) SELECT i, i, i, CASE WHEN i % 3 > 0 THEN ARRAY[i::text] END FROM " + series + " i"},
		{text: "INSERT INTO @.bulk (k, c, n) SELECT k % 10, -2 - c, n FROM @.bulk WHERE k > 0"},
		// The last two rows are each larger than a part of the sorted rows.
		{text: fmt.Sprintf("INSERT INTO @.bulk (k, c, n, tags) SELECT -i, 1, i, ARRAY[repeat('x', CASE WHEN i > %d THEN 1100000 ELSE 1 END)] "+
			"FROM %s i", rows-2, series)},
		{text: "SELECT count(*), count(later), md5(string_agg(concat(k, ' ', c, ' ', n, tags, later), ',' ORDER BY k, c)) FROM @.bulk"},
	} {
		got := c.writeWithAndWithout(fault.NewRows, step.text)
		if slices.Contains(got, sqlstate.UniqueViolation) != step.fails {
			c.t.Fatalf("%s: %v", step.text, got)
		}
	}
}

// layerFiles runs the same large writes in two databases, of which one publishes all rows by writes.
func (c *comparison) layerFiles() {
	defer func(was int) { transaction.MaxSharedRows = was }(transaction.MaxSharedRows)
	transaction.MaxSharedRows = 0
	rows := 10000
	if sizes.Current() != "" {
		rows = 300
	}
	const summary = "SELECT count(*), md5(string_agg(concat(k, ' ', c, ' ', n, ' ', m, tags, md5(body)), ',' ORDER BY k, c)) " +
		"FROM @db.filed WHERE "
	c.writeBoth("CREATE DATABASE @db") // Its primary keys are indexed, so a change of type uses files too.
	c.writeBoth("CREATE TABLE @db.filed (k int, c int, n int, m int, tags text[], body text, PRIMARY KEY (k, c))")
	c.writeBoth("CREATE INDEX ON @db.filed (n, m)")
	for _, text := range []string{
		// Three partitions are wide, and the others are too many for one round.
		"INSERT INTO @db.filed SELECT CASE i % 2 WHEN 0 THEN i % 3 ELSE i END, i, i % 7, i % 5, ARRAY[i::text], repeat('x', 500) " +
			fmt.Sprintf("FROM generate_series(1, %d) i", rows),
		"UPDATE @db.filed SET m = nullif(m + 1, 3), tags = tags || 'y'::text, body = body || 'y'",
		"ALTER TABLE @db.filed ALTER n TYPE bigint USING n + 1",
		"WITH gone AS (DELETE FROM @db.filed WHERE k = 1) UPDATE @db.filed SET n = n + 1, body = body || body WHERE k <> 1",
		// Two rows are larger than a page, and one of them than any reused buffer.
		"UPDATE @db.filed SET n = 3, body = repeat(c::text, CASE c WHEN 2 THEN 1100000 WHEN 3 THEN 3000000 ELSE 100 END)",
	} {
		before := fault.LayerFiles.Taken()
		if got := c.writeWithAndWithout(fault.LayerFiles, text); fault.LayerFiles.Taken() == before && sizes.Current() == "" {
			c.t.Errorf("%s gave %q, and prepared no files", text, got)
		}
		for _, condition := range []string{"true", "n = 3", "n = 3 AND m = 2", "n = 1 AND m IS NULL"} {
			c.writeBoth(summary + condition)
		}
	}
}

// batchedChanges changes many rows in two schemas, of which one gets them one at a time.
func (c *comparison) batchedChanges() {
	for _, text := range []string{
		"CREATE SCHEMA IF NOT EXISTS @",
		"CREATE TABLE @.many (k int PRIMARY KEY, u int UNIQUE, n int CHECK (n < 500), twice int GENERATED ALWAYS AS (2 * n) STORED)",
		"CREATE TABLE @.parts (id int PRIMARY KEY, k int REFERENCES @.many ON DELETE CASCADE)",
		"INSERT INTO @.many (k, u, n) SELECT i, i, nullif(i, 7) FROM generate_series(1, 200) i",
		"INSERT INTO @.parts SELECT i, i FROM generate_series(1, 200, 5) i",
		"WITH w AS (UPDATE @.many SET n = n + 1, u = -u WHERE k % 5 > 0 RETURNING *) SELECT * FROM w ORDER BY k",
		"UPDATE @.many SET n = CASE k WHEN 150 THEN 500 ELSE 0 END",
		"UPDATE @.many SET u = CASE k WHEN 150 THEN 200 ELSE u END",
		"UPDATE @.many m SET n = 1 FROM generate_series(1, 300) i WHERE m.k = i % 100",
		"WITH w AS (DELETE FROM @.many WHERE k % 2 = 0 RETURNING *) SELECT * FROM w ORDER BY k",
		"UPDATE @.many SET u = CASE k WHEN 1 THEN -2 ELSE u END", // A deleted row had that value.
		"SELECT * FROM @.many FULL JOIN @.parts USING (k) ORDER BY k",
	} {
		c.writeWithAndWithout(fault.BatchedChanges, text)
	}
}

// filledTables creates and rewrites tables in two schemas, of which one gets its rows through the transaction's buffer.
func (c *comparison) filledTables() {
	for _, text := range []string{
		"CREATE SCHEMA IF NOT EXISTS @",
		"CREATE TABLE @.filled AS SELECT i k, nullif(i % 7, 3) n, ARRAY[i::text] tags FROM generate_series(1, 200) i",
		"SELECT * FROM @.filled ORDER BY k",
		"ALTER TABLE @.filled ADD PRIMARY KEY (k)",
		"ALTER TABLE @.filled ALTER n TYPE text USING n + 1",
		"SELECT * FROM @.filled ORDER BY k",
	} {
		c.writeWithAndWithout(fault.FilledTables, text)
	}
}

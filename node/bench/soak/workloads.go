package soak

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"
)

const (
	keyspace = "soak"
	database = "soak_sql"
	// replicas is the replication factor.
	replicas = 3
	// buckets is the number of wide partitions, of indexed values, and of the dashboard's groups.
	buckets = 4
	// A value has smallValue bytes, or largeValue in the table of large rows.
	smallValue, largeValue = 128, 8 << 10
	// secondsPerMigration is the time between two statements of migrations.
	secondsPerMigration = 5
	changesTable        = "changes"
)

var (
	createKeyspace = "CREATE KEYSPACE IF NOT EXISTS soak WITH replication = " +
		"{'class': 'SimpleStrategy', 'replication_factor': 3}"

	plainTable = "CREATE TABLE IF NOT EXISTS soak.$table (id int PRIMARY KEY, bucket int, v text) WITH $grace"
	wideTable  = "CREATE TABLE IF NOT EXISTS soak.$table (bucket int, id int, v text, PRIMARY KEY (bucket, id)) WITH $grace"
	sqlTable   = "CREATE TABLE IF NOT EXISTS $table (id int PRIMARY KEY, bucket int, v text UNIQUE) WITH ($grace)"

	plainWrites = [stages]string{
		"INSERT INTO soak.$table (id, bucket, v) VALUES ($id, $bucket, $value) USING TIMESTAMP $now",
		"UPDATE soak.$table USING TIMESTAMP $now SET v = $value WHERE id = $id",
		"DELETE FROM soak.$table USING TIMESTAMP $now WHERE id = $id",
	}
	queueWrites = [stages]string{
		"INSERT INTO soak.$table (bucket, id, v) VALUES (0, $id, $value) USING TIMESTAMP $now",
		"UPDATE soak.$table USING TIMESTAMP $now SET v = $value WHERE bucket = 0 AND id = $id",
		"DELETE FROM soak.$table USING TIMESTAMP $now WHERE bucket = 0 AND id = $id",
	}
	conditionalWrites = [stages]string{
		"INSERT INTO soak.$table (id, v) VALUES ($id, $value) IF NOT EXISTS",
		"UPDATE soak.$table SET v = $value WHERE id = $id IF EXISTS",
		"DELETE FROM soak.$table WHERE id = $id IF EXISTS",
	}
	sqlWrites = [stages]string{
		"INSERT INTO $table (id, bucket, v) VALUES ($id, $bucket, $value) ON CONFLICT DO NOTHING",
		"UPDATE $table SET v = $value WHERE id = $id",
		"DELETE FROM $table WHERE id = $id",
	}

	// migrations run in turn, and leave the schema as it was. $id numbers the rounds, so that no name of a table or
	// index is used again. Columns take turns with a few names, because a table remembers each name that it has dropped.
	migrations = []string{
		"ALTER TABLE transactions ADD COLUMN IF NOT EXISTS note_$bucket int DEFAULT 7",
		"CREATE INDEX IF NOT EXISTS by_bucket_$id ON migrations (bucket)",
		"CREATE TABLE IF NOT EXISTS scratch_$id (id serial PRIMARY KEY, v text UNIQUE); " +
			"INSERT INTO scratch_$id (v) VALUES ($value) ON CONFLICT DO NOTHING",
		"ALTER TABLE migrations ALTER COLUMN bucket TYPE bigint",
		"DROP INDEX IF EXISTS by_bucket_$id",
		"ALTER TABLE transactions DROP COLUMN IF EXISTS note_$bucket",
		"DROP TABLE IF EXISTS scratch_$id",
		"ALTER TABLE migrations ALTER COLUMN bucket TYPE int",
	}
)

// newWorkloads returns all workloads. Each makes rate steps per second, and keeps a row for window steps.
func newWorkloads(seed uint64, rate, window int, grace time.Duration) []*workload {
	scan := []string{"SELECT id, v FROM soak.$table"}
	var byBucket []string
	for b := range buckets {
		byBucket = append(byBucket, fmt.Sprintf("%s WHERE bucket = %d", scan[0], b))
	}
	const index = "CREATE INDEX IF NOT EXISTS ON soak.$table (bucket) USING "
	changeLog := fmt.Sprintf(" AND cdc = {'enabled': true, 'ttl': %.0f}", patience.Seconds())
	all := []*workload{
		{name: "wide_rows", schema: []string{wideTable}, reads: byBucket, expires: true,
			writes: [stages]string{plainWrites[inserted] + " AND TTL $ttl"}},
		{name: "queue", schema: []string{wideTable}, writes: queueWrites, reads: byBucket[:1], extra: readQueueHead},
		{name: "large_rows", schema: []string{plainTable}, writes: plainWrites, reads: scan,
			model: model{valueBytes: largeValue}},
		{name: "lwt", schema: []string{plainTable}, writes: conditionalWrites, reads: scan, conditional: true,
			extra: insertAgain},
		{name: "local_index", schema: []string{plainTable, index + "'sai'"}, writes: plainWrites, reads: byBucket},
		{name: "global_index", schema: []string{plainTable, index + "'global'"}, writes: plainWrites, reads: byBucket},
		{name: "dashboard", schema: []string{plainTable}, writes: plainWrites, reads: scan, extra: queryDashboard},
		{name: changesTable, schema: []string{plainTable + changeLog}, writes: plainWrites, reads: scan},
		{name: "transactions", sql: true, atomic: true, writes: sqlWrites,
			schema: []string{sqlTable, "CREATE TABLE IF NOT EXISTS head (id int PRIMARY KEY, step int)",
				"INSERT INTO head VALUES (0, 0) ON CONFLICT DO NOTHING"},
			reads: []string{"SELECT id, v FROM $table UNION ALL SELECT step, 'head' FROM head"}},
		{name: "migrations", sql: true, schema: []string{sqlTable}, writes: sqlWrites, extra: migrate,
			reads: []string{fmt.Sprintf("SELECT id, v FROM $table WHERE bucket = id %% %d", buckets)}},
	}
	for i, w := range all {
		w.rate = rate
		for i, template := range w.schema {
			w.schema[i] = strings.ReplaceAll(template, "$grace", graceOption(grace))
		}
		w.model = model{seed + uint64(i), window, window / 4, cmp.Or(w.valueBytes, smallValue)}
	}
	return all
}

func graceOption(grace time.Duration) string {
	return fmt.Sprintf("gc_grace_seconds = %.0f", grace.Seconds())
}

// readQueueHead reads the oldest message, which follows the tombstones of all consumed ones.
func readQueueHead(ctx context.Context, w *workload, c *client, step int) error {
	if step <= w.permanent {
		return nil
	}
	query := fmt.Sprintf("SELECT id FROM soak.queue WHERE bucket = 0 AND id > %d LIMIT 1", w.permanent)
	return w.expect(ctx, c, query, fmt.Sprint(max(w.permanent, w.after(step)[deleted])+1))
}

// insertAgain claims the newest row a second time, through the next node. That must fail.
func insertAgain(ctx context.Context, w *workload, c *client, step int) error {
	rows, _, err := c.run(ctx, w.sql, w.expand(w.writes[inserted], step, inserted))
	if err == nil && isApplied(rows) {
		return fmt.Errorf("%w: IF NOT EXISTS has inserted row %d twice", errLost, step)
	}
	return err
}

// queryDashboard runs an aggregation and a top-N query once a second.
func queryDashboard(ctx context.Context, w *workload, c *client, step int) error {
	if step%w.rate != 0 {
		return nil
	}
	now := w.after(step)
	var count, sum [buckets]int
	var highest string
	for _, id := range w.live(now, now) {
		count[id%buckets]++
		sum[id%buckets] += id % 1000
		last := inserted
		if id <= now[updated] {
			last = updated
		}
		highest = max(highest, w.value(id, last))
	}
	var groups []string
	for b := range buckets {
		if count[b] > 0 {
			groups = append(groups, fmt.Sprintf("%d|%d|%d", b, count[b], sum[b]))
		}
	}
	const totals = "SELECT bucket, count(*), sum(id % 1000) FROM soak.dashboard GROUP BY bucket"
	if err := w.expect(ctx, c, totals, groups...); err != nil {
		return err
	}
	return w.expect(ctx, c, "SELECT v FROM soak.dashboard ORDER BY v DESC LIMIT 1", highest)
}

// migrate runs the next statement of migrations when it is due.
func migrate(ctx context.Context, w *workload, c *client, step int) error {
	period := secondsPerMigration * w.rate
	if step%period != 0 {
		return nil
	}
	done := step/period - 1
	round, template := done/len(migrations), migrations[done%len(migrations)]
	_, _, err := c.run(ctx, w.sql, w.expand(template, round, inserted))
	if err != nil || !strings.Contains(template, "ADD COLUMN") {
		return err
	}
	return w.expect(ctx, c, fmt.Sprintf("SELECT id FROM transactions WHERE note_%d IS DISTINCT FROM 7", round%buckets))
}

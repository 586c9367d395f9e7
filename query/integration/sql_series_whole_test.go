package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/maintenance/retention"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// withExpiredHours returns a client whose table t has the series a, b and c. Each has two points in each of three hours
// that are left only as rollups, and a has a kept point too. at returns the time of so many minutes after the first point.
func withExpiredHours(t *testing.T, order string) (c *sqlClient, at func(minutes int) string) {
	c = startSQL(t, 1, 1)[0]
	c.must("%s AND CLUSTERING ORDER BY (at %s)", taggedPoints+keepsRollups, order)
	day := time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -8)
	at = func(minutes int) string {
		return "'" + day.Add(time.Duration(minutes)*time.Minute).Format(time.RFC3339) + "'"
	}
	for _, host := range []string{"a", "b", "c"} {
		for minutes := 10; minutes < 180; minutes += 30 {
			c.must("INSERT INTO t (tags, at, v) VALUES ({'host': '%s'}, %s, 1)", host, at(minutes))
		}
	}
	c.must("INSERT INTO t (tags, at, v) VALUES ({'host': 'a'}, currentTimestamp(), 1)")
	c.expireBefore(day)
	return c, at
}

func TestDeleteRemovesTheRollupsOfItsPoints(t *testing.T) {
	const left = "SELECT string_agg(h || n, ' ' ORDER BY h) FROM " +
		"(SELECT tags['host'] AS h, count(*) AS n FROM t WHERE at >= '2000-01-01' GROUP BY 1)"
	for _, test := range []struct{ name, order, series string }{
		{"by key", "ASC", "tags = {'host': '%s'}"}, {"descending", "DESC", "tags = {'host': '%s'}"},
		{"by tag", "ASC", "tags['host'] = '%s'"},
	} {
		t.Run(test.name, func(t *testing.T) {
			c, at := withExpiredHours(t, test.order)
			of := func(host string) string { return "DELETE FROM t WHERE " + fmt.Sprintf(test.series, host) }
			c.must("SET language = 'sql'")
			c.refuses("DELETE FROM t WHERE v > 0", nil, "cannot find their rollups: add the condition at >= '")
			c.must("DELETE FROM t WHERE v > 1 AND at > now() - interval '1 hour'")
			for _, bounds := range []string{"at < " + at(30), "at <= " + at(60), "at > " + at(60)} {
				c.refuses(of("a")+" AND "+bounds, nil, "divides a step")
			}
			c.refuses(of("a")+" AND at = "+at(10), nil, "have expired")
			c.gives(left, "a7 b6 c6")
			c.warns(of("b")+" AND at >= "+at(60)+" AND at < "+at(120), "")
			c.warns(of("c")+" AND at < "+at(120), "")
			c.gives(left, "a7 b4 c2")
			c.warns(of("a")+" AND at >= "+at(60), "")
			c.gives(left, "a2 b4 c2")
			c.warns(of("a"), "")
			c.warns(of("b"), "")
			c.gives(left, "c2")
			c.gives("SELECT count(*) FROM t_1h", "1")
		})
	}
}

func TestDeleteOfRollupsIsPartOfItsTransaction(t *testing.T) {
	c, _ := withExpiredHours(t, "ASC")
	s := connect(t, c.Engine(), "")
	const deletion, left = "BEGIN; DELETE FROM ks.t WHERE tags = {'host': 'b'}; ", "SELECT count(*) FROM t_1h"
	s.script(deletion + "ROLLBACK")
	c.gives(left, "9")
	s.script(deletion + "COMMIT")
	c.gives(left, "6")
	s.script("BEGIN BATCH DELETE FROM ks.t WHERE tags = {'host': 'c'} APPLY BATCH")
	c.gives(left, "3")
	s.script("DELETE FROM ks.t")
	c.gives(left, "0")
}

func TestABoundAboveASubqueryReachesExpiredTime(t *testing.T) {
	c, at := withExpiredHours(t, "ASC")
	c.must("SET language = 'sql'")
	for _, from := range []string{
		"(VALUES ('a')) h (name), LATERAL (SELECT at FROM t WHERE tags['host'] = h.name) p",
		"(VALUES ('a')) h (name) LEFT JOIN t p ON p.tags['host'] = h.name",
		"(SELECT at FROM t ORDER BY at DESC LIMIT 100) p",
	} {
		c.refuses("SELECT count(*) FROM "+from+" WHERE p.at >= "+at(0), nil, "cannot use their rollups")
		kept := "SELECT count(*) FROM " + from + " WHERE p.at >= now() - interval '1 hour'"
		c.warns(kept, "")
		c.gives(kept, "1")
	}
}

// withStaleMarks returns a client whose table of samples has a series that has ended, one that goes on, and one with a
// true NaN. They are at the start of an hour eight days ago.
func withStaleMarks(t *testing.T, settings ...string) (*sqlClient, time.Time) {
	c := startSQL(t, 1, 1, settings...)[0]
	c.must("CREATE TABLE samples (tags frozen<map<text, text>>, time timestamp, value double, PRIMARY KEY (tags, time))%s", keepsRollups)
	const mark = "blobAsDouble(0x7ff0000000000002)"
	day := time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -8)
	for job, values := range map[string][]string{"ended": {"1", "3", mark}, "up": {"4", mark, "8"}, "nan": {"NaN"}} {
		for i, value := range values {
			c.must("INSERT INTO samples (tags, time, value) VALUES ({'job': '%s'}, %d, %s)", job, day.UnixMilli()+int64(i), value)
		}
	}
	return c, day
}

func TestAggregatesLeaveOutStalenessMarks(t *testing.T) {
	t.Run("rows", func(t *testing.T) {
		c, _ := withStaleMarks(t)
		checkStaleMarks(c)
	})
	t.Run("chunks", func(t *testing.T) {
		c, _ := withStaleMarks(t, withHTTP)
		c.settle("samples")
		checkStaleMarks(c)
	})
}

func checkStaleMarks(c *sqlClient) {
	c.gives("SELECT count(*) FROM samples", "5")
	c.gives("SELECT avg(value) FROM samples WHERE tags = {'job': 'ended'}", "2")
	c.warns("SELECT count(value) FROM samples WHERE tags = {'job': 'ended'}", "")
	c.must("SET language = 'sql'")
	const numbers = "(SELECT * FROM samples WHERE tags['job'] <> 'nan')"
	for _, test := range []struct{ want, query string }{
		{"5", "SELECT count(*) FROM samples s"},
		{"2", "SELECT count(*) FROM samples s WHERE value > 5"},
		{"NaN", "SELECT sum(value)::text FROM samples WHERE tags['job'] = 'nan'"},
		{"3", "SELECT last(value, time) FROM samples WHERE tags['job'] = 'ended'"},
		{"9", "SELECT count(*) FROM samples a JOIN samples b USING (tags)"},
		{"4", "SELECT avg(value) OVER () FROM " + numbers + " LIMIT 1"},
		{"NaN", "SELECT value::text FROM samples WHERE tags['job'] = 'ended' ORDER BY time DESC LIMIT 1"},
		{"8", "SELECT sum(value) FROM (SELECT DISTINCT ON (tags) value FROM " + numbers + " ORDER BY tags, time DESC)"},
		{"6", "WITH u AS (SELECT time FROM samples UNION ALL SELECT now()::timestamp) SELECT count(*) FROM u"},
		{"9", "WITH u AS (SELECT tags FROM samples) SELECT count(*) FROM u a JOIN u b USING (tags)"},
		{"2", "SELECT count(*) FROM (VALUES ('up')) j (name), LATERAL (SELECT time FROM samples WHERE tags['job'] = j.name)"},
	} {
		c.gives(test.query, test.want)
		c.warns(test.query, "")
	}
	c.explains("SELECT tags, last(value, time) FROM samples GROUP BY tags", "from the last 1 of each series")
	c.explains("SELECT avg(value) FROM samples GROUP BY time_bucket('1h', time)", "from rollups and chunks")

	c.runAll("CREATE TABLE copied (tags frozen<map<text, text>>, time timestamp, value double, PRIMARY KEY (tags, time))",
		"INSERT INTO copied SELECT * FROM samples", "DELETE FROM samples WHERE tags['job'] = 'ended' AND value > 0")
	c.gives("SELECT count(*) FROM copied", "7")
	c.gives("SELECT EXISTS (SELECT FROM samples WHERE tags['job'] = 'ended')::text", "false")
}

func TestAMaskDoesNotTurnStalenessMarksIntoSamples(t *testing.T) {
	c, _ := withStaleMarks(t, "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer")
	c.runAll("CREATE ROLE ann", "GRANT SELECT ON samples TO ann", "ALTER TABLE samples ALTER value MASKED WITH DEFAULT")
	c.as("ann").gives("SELECT count(*) FROM samples", "5")
	c.as("ann").refuses("SELECT count(*) FROM samples s", nil, "UNMASK")
	c.gives("SELECT count(*) FROM samples s", "5")
}

func TestRollupsLeaveOutStalenessMarks(t *testing.T) {
	c, day := withStaleMarks(t)
	c.runAll("SET language = 'sql'", "ALTER TABLE samples WITH series = {'keep': '2d'}")
	c.awaitCutoff("samples", day)
	c.gives("SELECT concat_ws(' ', count(*), sum(value), last(value, time)) FROM samples WHERE tags['job'] = 'ended' "+
		"GROUP BY time_bucket('1h', time)", "2 4 3")
}

// withDueHour returns a client whose table t has the series a and b, each with two points in each half of an hour. That
// hour has just become older than 'keep', so its cut-off is a minute away. The rollup table exists.
func withDueHour(t *testing.T, afterCutoff bool) (c *sqlClient, at func(minutes int) string, summarise func(inFlight ...string)) {
	c = startSQL(t, 1, 1)[0]
	hour := time.Now().UTC().Truncate(time.Hour).Add(-48 * time.Hour)
	at = func(minutes int) string {
		return "'" + hour.Add(time.Duration(minutes)*time.Minute).Format(time.RFC3339) + "'"
	}
	keepFrom := func(minutes time.Duration) string {
		return fmt.Sprintf("'keep': '%ds'", time.Since(hour.Add(minutes*time.Minute))/time.Second)
	}
	const series = " WITH series = {%s, 'window': '1h', 'rollup': '30m', 'keep_rollup': '365d'}"
	if afterCutoff {
		c.must(taggedPoints+series, keepFrom(-600))
		c.must("ALTER TABLE t"+series, keepFrom(30))
		c.awaitCutoff("t", hour.Add(-time.Minute))
	} else {
		c.must(taggedPoints+series, keepFrom(30))
	}
	for _, host := range []string{"a", "b"} {
		for _, minutes := range []int{10, 20, 40, 50} {
			c.must("INSERT INTO t (tags, at, v) VALUES ({'host': '%s'}, %s, 1)", host, at(minutes))
		}
	}
	c.must("ALTER TABLE t"+series, keepFrom(60))
	summariseUpTo := func(end time.Time, inFlight ...string) {
		catalog := c.Engine().Catalog()
		table, _ := catalog.Table("ks", "t")
		ahead := func() time.Time { return time.Now().Add(time.Duration(len(inFlight)) * 30 * time.Second) } // so those are older
		arrive := func(context.Context) error {
			for ; len(inFlight) > 0; inFlight = inFlight[1:] {
				c.must("%s", inFlight[0])
			}
			return nil
		}
		s := retention.Summariser{Engine: c.Engine, Log: currentLog{c: c}, Now: ahead, AwaitWrites: arrive}
		c.noError(s.BeforeDrop(t.Context(), table, table.Series.WindowOf(hour.UnixMilli()), table.Series.WindowOf(end.UnixMilli())))
		c.noError(arrive(t.Context()))
	}
	summariseUpTo(hour)
	return c, at, func(inFlight ...string) { summariseUpTo(hour.Add(time.Hour), inFlight...) }
}

// currentLog has the catalog of a client's node.
type currentLog struct {
	retention.Log
	c *sqlClient
}

func (l currentLog) State() *metalog.State { return &metalog.State{Catalog: l.c.Engine().Catalog()} }

func (l currentLog) Propose(ctx context.Context, e *metalog.Entry) (*metalog.State, schema.Target, error) {
	change, err := schema.DecodeChange(e.Change)
	l.c.noError(err)
	_, _, err = l.c.Engine().Executor().Cluster().ChangeSchema(ctx, change)
	return l.State(), schema.Target{}, err
}

func (currentLog) CatchUp(context.Context) error { return nil }

func TestADeleteInFlightLeavesNoRollup(t *testing.T) {
	c, _, summarise := withDueHour(t, true)
	summarise("DELETE FROM t WHERE tags = {'host': 'a'}")
	c.gives("SELECT sum(at_count) FROM t_30m", "4")
}

func TestADeleteThatIsOlderThanASummary(t *testing.T) {
	c, _, summarise := withDueHour(t, true)
	const statement = "DELETE FROM t USING TIMESTAMP %d WHERE tags = {'host': 'a'}"
	before := time.Now()
	summarise()
	c.refuses(fmt.Sprintf(statement, before.Add(-2*time.Minute).UnixMicro()), nil, "over a minute old")
	c.gives("SELECT sum(at_count) FROM t_30m", "8")
	c.must(statement, before.UnixMicro())
	c.gives("SELECT sum(at_count) FROM t_30m", "4")
}

// The window's rollups are written, and its cut-off has not risen.
func TestALongerKeepReopensNoSummarisedWindow(t *testing.T) {
	c, at, summarise := withDueHour(t, true)
	summarise()
	c.must("ALTER TABLE t WITH series = {'keep': '30d'}")
	c.must("DELETE FROM t WHERE tags = {'host': 'a'} AND at >= %s AND at < %s", at(0), at(30))
	c.gives("SELECT sum(at_count) FROM t_30m", "6")
	c.refuses("INSERT INTO t (tags, at, v) VALUES ({'host': 'a'}, "+at(10)+", 1)", nil, "does not reopen")
}

func TestDeleteBetweenASummaryAndItsCutoff(t *testing.T) {
	for _, afterCutoff := range []bool{true, false} {
		t.Run(fmt.Sprint("after an earlier cut-off: ", afterCutoff), func(t *testing.T) {
			c, at, summarise := withDueHour(t, afterCutoff)
			if afterCutoff { // Rollups would give a new table its first cut-off.
				summarise()
			}
			const byKey, byTag = "DELETE FROM t WHERE tags = {'host': 'a'} AND ", "DELETE FROM t WHERE tags['host'] = 'b' AND "
			c.refuses(byKey+"at = "+at(10), nil, "divides a step")
			c.refuses(byKey+"at < "+at(15), nil, "divides a step")
			c.must("SET language = 'sql'")
			c.refuses(byKey+"at > "+at(15), nil, "divides a step")
			c.refuses(byTag+"at < "+at(15), nil, "divides a step")
			c.refuses("DELETE FROM t WHERE v > 0 AND at >= "+at(15), nil, "have expired")
			c.must("DELETE FROM t WHERE v > 0 AND at >= %s", at(60))
			c.gives("SELECT count(*) FROM t", "8")

			c.must("%s", byKey+"at < "+at(30))
			c.must("%s", byTag+"at >= "+at(30))
			c.gives("SELECT count(*) FROM t", "4")
			if afterCutoff {
				c.gives("SELECT sum(at_count) FROM t_30m", "4")
			}
		})
	}
}

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

const taggedPoints = "CREATE TABLE t (tags frozen<map<text, text>>, at timestamp, v double, PRIMARY KEY (tags, at))"

// warns checks a statement's warnings, apart from those of scans: one with a text, or for "" none.
func (c *sqlClient) warns(statement, want string) {
	c.t.Helper()
	res, err := c.Engine().Query(c.t.Context(), &c.session, statement, &c.params)
	if err != nil {
		c.t.Fatalf("%s: %v", statement, err)
	}
	res.Warnings = slices.DeleteFunc(res.Warnings, isScanWarning)
	if got := strings.Join(res.Warnings, "\n"); !strings.Contains(got, want) || want == "" && got != "" {
		c.t.Errorf("%s warns of %q, want %q", statement, got, want)
	}
}

func TestNoAggregateLeavesOutExpiredPointsSilently(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must(taggedPoints + keepsRollups)
	first := time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -10)
	c.must("INSERT INTO t (tags, at, v) VALUES ({'host': 'a'}, %d, NaN)", first.UnixMilli()+1)
	c.must(`INSERT INTO t (tags, at, v) SELECT tags, to_timestamp(%d + 1800 * n), 5 FROM t, generate_series(0, 479) n`, first.Unix())
	c.expireBefore(first)
	since := func(d time.Duration) string { return fmt.Sprintf("at >= '%s'", first.Add(d).Format(time.RFC3339)) }
	for _, key := range []string{
		"date_trunc('day', at AT TIME ZONE 'Europe/Berlin')", "(at AT TIME ZONE 'UTC')::date", "time_bucket('1 day', at, 'America/Lima')",
		"time_bucket('1 day', at - interval '6 hours')", "date_trunc('week', at + interval '1 day') - interval '1 day'",
	} {
		c.gives(fmt.Sprintf("SELECT sum(n) FROM (SELECT count(*) AS n FROM t GROUP BY %s) days", key), "481")
	}
	for _, key := range []string{"todate(at)", "extract(hour FROM at)", "time_bucket('1 day', at, 'Asia/Kolkata')"} {
		c.refuses("SELECT count(*) FROM t x GROUP BY "+key, nil, "their rollups cannot answer")
		c.warns("SELECT count(*) FROM t x WHERE at > now() - interval '1 day' GROUP BY "+key, "")
	}
	for _, from := range []string{
		"(VALUES ('a')) hosts (h), LATERAL (SELECT at FROM t WHERE tags['host'] = h) s", "(SELECT DISTINCT at, v FROM t) s",
	} {
		c.refuses("SELECT count(*) FROM "+from+" GROUP BY time_bucket('1 day', at)", nil, "their rollups cannot answer")
		c.refuses("SELECT count(*) FROM "+from+" WHERE "+since(0), nil, "cannot use their rollups")
	}
	c.gives("SELECT sum(n) FROM (SELECT count(*) AS n FROM (SELECT DISTINCT time_bucket('1 day', at) AS d FROM t) s "+
		"GROUP BY date_trunc('month', d)) months", "10")
	all := "SELECT concat_ws(' ', count(*), avg(v), max(v), last(v, at)) FROM t WHERE " + since(0)
	c.gives(all, "481 5 5 5")
	c.gives(all+" AND v <> 'NaN'", "480 5 5 5")
	c.gives(all+" AND at < '2000-01-01'", "0")
	c.gives("SELECT (SELECT count(*) FROM t WHERE "+since(0)+")", "481")
	correlated := "SELECT (SELECT count(*) FROM t WHERE tags['host'] = h AND " + since(0) + ") FROM (VALUES ('a')) hosts (h)"
	day := first.Format("'2006-01-02'")
	for _, statement := range []string{
		correlated, "SELECT sum(v) OVER () FROM t WHERE " + since(0), "SELECT median(v) FROM t WHERE " + since(0),
		"SELECT avg(v) FROM t x WHERE v > 1 AND " + since(0), "SELECT avg(v) FROM t WHERE tags = {'host': 'a'} AND " + since(0),
	} {
		c.refuses(statement, nil, "cannot use their rollups")
	}
	c.refuses("SELECT count(*) FROM t WHERE at AT TIME ZONE 'Asia/Kolkata' >= "+day, nil, "divides a step")
	c.refuses("SELECT avg(v) FROM t x WHERE "+since(time.Minute), nil, "divides a step")
	c.warns("SELECT count(*) FROM t x", "this result leaves them out")
	c.warns("SELECT count(*) FROM t", "this result leaves them out")
	for _, statement := range []string{
		all, "SELECT count(*) FROM t WHERE at AT TIME ZONE 'Europe/Berlin' >= " + day,
		"SELECT median(v) FROM t WHERE at::date = current_date GROUP BY extract(hour FROM at)",
		"SELECT avg(v) FROM t WHERE tags = {'host': 'a'} AND " + since(9*24*time.Hour),
		"SELECT median(v) FROM t WHERE " + since(9*24*time.Hour), "SELECT v FROM t x WHERE " + since(0),
		"SELECT avg(v) FROM t x WHERE at >= time_bucket('1h', now() - interval '9 days')",
	} {
		c.warns(statement, "")
	}
	c.must("UPDATE t_1h SET v_max = NaN WHERE tags = {'host': 'a'} AND at = %d", first.UnixMilli()) // as an earlier release left it
	c.refuses(all+" AND v <> 'NaN'", nil, "some of them include NaN")
	c.must("ALTER TABLE t WITH series = {'keep_rollup': 'none'}")
	c.warns("SELECT count(*) FROM t WHERE at::date >= "+day, "this result leaves them out")
	c.warns(all, "this result leaves them out")
	c.warns("SELECT count(*) FROM t x", "")
}

func TestSeriesExpireWithTheirStaticColumns(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE t (k text, at timestamp, v int, rack text STATIC, PRIMARY KEY (k, at)) WITH series = {}")
	old := time.Now().AddDate(0, 0, -8)
	for _, k := range []string{"gone", "lives"} {
		c.must("INSERT INTO t (k, at, v, rack) VALUES ('%s', %d, 1, 'r')", k, old.UnixMilli())
	}
	c.runAll("INSERT INTO t (k, at, v) VALUES ('lives', currentTimestamp(), 2)", "INSERT INTO t (k, rack) VALUES ('planned', 'r')")
	c.expireBefore(old)
	const rows = "SELECT string_agg(concat_ws(':', k, v, rack), ' ' ORDER BY k) FROM t"
	deadline := time.Now().Add(time.Minute)
	for tick := time.Tick(5 * time.Millisecond); strings.Contains(c.must(rows), "gone") && (<-tick).Before(deadline); {
	}
	c.gives(rows, "lives:2:r planned:r")
}

func TestFirstAndLastSeeNanoseconds(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE t (k int, time timestamp, time_nanos int, v int, PRIMARY KEY (k, time, time_nanos))" +
		" WITH series = {'rollup': '1h'}")
	// Series 1 to 3 have the same milliseconds. Series 4 has several points in each.
	c.must(`INSERT INTO t (k, time, time_nanos, v) SELECT least(k, 4), to_timestamp(1700000000 + n), (ARRAY[5, 9, 1, 4, 6, 3])[k], 1000 * k + n
		FROM generate_series(1, 6) k, generate_series(100, 199) n`)
	for range 2 {
		c.gives("SELECT concat_ws(' ', first(v, time), last(v, time)) FROM t", "3100 2199")
		c.gives("SELECT concat_ws(' ', first(v, time), last(v, time), count(*)) FROM t WHERE k = 4", "6100 5199 300")
		c.gives("SELECT last(v, time) FROM t WHERE k IN (1, 4)", "5199")
		c.gives("SELECT last(v, time) FROM t GROUP BY time_bucket('1 day', time)", "2199")
		const ends = "concat_ws(' ', first(v, at), last(v, at))"
		c.gives("SELECT "+ends+" FROM (SELECT v, time AS at FROM t) s", "3100 2199")
		c.gives("WITH s AS (SELECT v, time AS at FROM (SELECT * FROM t WHERE k < 4) u) SELECT "+ends+" FROM s", "3100 2199")
		c.gives("WITH s AS (SELECT k, v, time FROM t) SELECT concat_ws(' ', first(a.v, a.time), last(b.v, b.time)) "+
			"FROM s a JOIN s b ON a.time = b.time AND a.k < 3 AND b.k > 2", "1100 5199")
		c.gives("SELECT DISTINCT last(v, time) FROM (SELECT * FROM t) s ORDER BY last(v, time)", "2199")
		c.gives("SELECT "+ends+" FROM generate_series(1, 3) n, LATERAL (SELECT v, time AS at FROM t WHERE k = n) s", "3100 2199")
		c.gives("SELECT last(v, time::timestamptz) FROM t", "2199")
		c.gives("SELECT DISTINCT concat_ws(' ', first(v, time) OVER (), last(v, time) OVER ()) FROM t", "3100 2199")
		c.gives("SELECT DISTINCT last(count(*), time) OVER () FROM t GROUP BY time", "6")
		c.gives("SELECT last(n, time) FROM (SELECT time, count(*) AS n FROM t GROUP BY 1) s", "6")
		c.gives("SELECT last(n, time) FROM (SELECT DISTINCT time, v % 1000 AS n FROM t) s", "199")
		c.settle("t")
	}
	if plan := c.must("EXPLAIN SELECT last(v, time) FROM t GROUP BY k"); !strings.Contains(plan, "from the last 1 of each series") {
		t.Errorf("last reads more than the end: %s", plan)
	}
}

func TestMaskedNanosecondsCountAsZero(t *testing.T) {
	c := startSQL(t, 1, 1, "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer")[0]
	c.runAll("CREATE TABLE t (k int, time timestamp, time_nanos int MASKED WITH mask_null(), v int, PRIMARY KEY (k, time, time_nanos))"+
		" WITH series = {}", "CREATE ROLE masked", "GRANT SELECT ON t TO masked",
		"INSERT INTO t (k, time, time_nanos, v) VALUES (1, 1, 9, 1)", "INSERT INTO t (k, time, time_nanos, v) VALUES (1, 2, 0, 2)")
	c.session = query.Session{Keyspace: "ks", Identity: "masked"}
	c.gives("SELECT concat_ws(' ', first(v, time), last(v, time), max(time_nanos)) FROM t", "1 2")
}

func TestTagsOfViewsAndSubqueries(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.runAll(taggedPoints+" WITH series = {}", "CREATE VIEW vw AS SELECT * FROM t",
		"INSERT INTO t (tags, at, v) VALUES ({'host': 'a', 'rack': 'r'}, 1, 1)", "INSERT INTO t (tags, at, v) VALUES ({'host': 'b'}, 1, 2)")
	c.gives("SELECT v FROM vw WHERE tags->>'host' = 'b'", "2")
	c.gives("WITH s AS (SELECT tags, max(v) FROM t GROUP BY tags) SELECT string_agg(coalesce(tags['rack'], '-'), '' ORDER BY max) FROM s", "r-")
	c.gives("SELECT string_agg(tags->>n, '' ORDER BY v, n) FROM t, (VALUES ('host'), ('rack'), (NULL)) names (n)", "arb")
}

func TestBucketsInATimeZone(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	for _, test := range []struct{ width, zone, from, to, want string }{
		{"1 day", "Europe/Berlin", "2026-03-28 12:00Z", "2026-03-30 12:00Z", "27 23:00,28 23:00,29 22:00"},
		{"1 month", "Europe/Berlin", "2026-03-28 12:00Z", "2026-05-01 12:00Z", "28 23:00,31 22:00,30 22:00"},
		{"1 hour", "Europe/Berlin", "2026-10-24 23:30Z", "2026-10-25 02:30Z", "24 23:00,25 00:00,25 01:00,25 02:00"},
		{"2 hours", "Europe/Berlin", "2026-10-24 23:30Z", "2026-10-25 03:30Z", "24 22:00,25 00:00,25 03:00"},
		{"2 hours", "Europe/Berlin", "2026-03-29 00:30Z", "2026-03-29 02:30Z", "28 23:00,29 01:00,29 02:00"},
		{"1 hour", "Asia/Kolkata", "2026-01-01 00:00Z", "2026-01-01 01:00Z", "31 23:30,01 00:30"},
		{"1 day", "America/Santiago", "2026-09-05 12:00Z", "2026-09-07 12:00Z", "05 04:00,06 04:00,07 03:00"}, // which skips a midnight
	} {
		list := func(bucket, every string) string {
			return fmt.Sprintf(`SELECT string_agg(to_char(b, 'DD HH24:MI'), ',' ORDER BY b) FROM (SELECT %s AS b
				FROM generate_series(timestamptz '%s', '%s', '%s') at GROUP BY 1) buckets`, bucket, test.from, test.to, every)
		}
		c.gives(list(fmt.Sprintf("time_bucket('%s', at, '%s')", test.width, test.zone), "10 minutes"), test.want)
		c.gives(list(fmt.Sprintf("time_bucket_gapfill('%s', at, '%s', '%s', '%s')", test.width, test.zone, test.from, test.to), "1 year"),
			test.want)
	}
	c.refuses("SELECT time_bucket('1 day', now(), 'Nowhere/Town')", nil, "Nowhere/Town")
}

func TestDeleteByTagsWritesOneDeletionForEachSeries(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must(taggedPoints + " WITH series = {}")
	for _, tags := range []string{"'name': 'junk', 'host': 'a'", "'name': 'junk', 'host': 'b'", "'name': 'up', 'host': 'a'"} {
		c.must("INSERT INTO t (tags, at, v) VALUES ({%s}, 0, 0)", tags)
	}
	c.must("INSERT INTO t (tags, at, v) SELECT tags, to_timestamp(n), n FROM t, generate_series(1, 99) n")
	c.session.Language = query.LanguageSQL
	for _, test := range []struct {
		where    string
		bySeries bool
		left     string
	}{
		{"tags->>'host' = 'a' AND at >= to_timestamp(10) AND at < to_timestamp(20)", true, "280"},
		{"tags['host'] = 'b' AND v = 50", false, "279"},
		{"tags['name'] = 'up' AND (at < to_timestamp(5) OR at > to_timestamp(94))", false, "269"},
		{"tags['name'] LIKE 'j%'", true, "80"},
	} {
		plan, err := c.Engine().PlanOnlySQL(t.Context(), nil, "DELETE FROM t WHERE "+test.where, "ks", nil)
		if err != nil || (plan.Body.(*sql.Statement).Write.Counts != nil) != test.bySeries {
			t.Errorf("%s: %v, or not by series: %v", test.where, err, test.bySeries)
		}
		c.must("DELETE FROM t WHERE %s", test.where)
		c.gives("SELECT count(*) FROM t", test.left)
	}
}

// The store hides expired points a moment before new plans read their rollups.
func TestNoQueryMissesPointsWhileTheyExpire(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must(taggedPoints + keepsRollups)
	old := time.Now().AddDate(0, 0, -10)
	c.must("INSERT INTO t (tags, at, v) VALUES ({'host': 'a'}, %d, 1)", old.UnixMilli())
	const days = "SELECT count(*) FROM t GROUP BY time_bucket('1 day', at)"
	other, asked := *c, false
	disable, err := fault.Enable("node/store-changed", func() error {
		if !asked && c.tableNamed("ks", "t").Series.Cutoff() > old.UnixMilli() {
			asked = true
			other.refuses(days, nil, "run the query again")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	defer disable()
	if c.expireBefore(old); !asked {
		t.Error("no query ran between the store's change and the view's")
	}
	c.gives(days, "1")
}

package integration

import (
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/vnodes/types"
)

// inZone runs a query as the PostgreSQL port does, and returns its rows as text in UTC.
func (c *sqlClient) inZone(zone, text string) string {
	c.t.Helper()
	session, params := c.session, c.params
	session.Language = query.LanguageSQL
	session.Settings = &settings.Session{Values: map[string]string{settings.TimeZone: zone}}
	p, err := c.Engine().PlanSQL(c.t.Context(), &session, text, nil)
	if err != nil {
		c.t.Fatalf("%s: %v", text, err)
	}
	res, err := c.Engine().Run(c.t.Context(), &session, p, &params)
	if err != nil {
		c.t.Fatalf("%s: %v", text, err)
	}
	return lines(cells(res))
}

func TestReplicasCalculateInTheSessionsZone(t *testing.T) {
	c := startSQL(t, 3, 1)[0]
	c.must("CREATE TABLE e (k int PRIMARY KEY, at timestamp)")
	c.must("INSERT INTO e (k, at) SELECT n, timestamptz '2024-03-29 23:00Z' + n * interval '1 hour' FROM generate_series(0, 70) n")
	const text = "SELECT at::date::text, count(*), avg(interval '1 mon -1 day 1 us' + (at - date_trunc('day', at)))::text " +
		"FROM e WHERE extract(month FROM at) = 3 GROUP BY 1 ORDER BY 1"
	for zone, want := range map[string]string{
		"Europe/Berlin": "2024-03-30 | 24 | 1 mon -1 days +11:30:00.000001\n2024-03-31 | 23 | 1 mon -1 days +11:00:00.000001",
		"-1":            "2024-03-29 | 2 | 1 mon -1 days +22:30:00.000001\n2024-03-30 | 24 | 1 mon -1 days +11:30:00.000001",
	} {
		if got := c.inZone(zone, text); !strings.HasPrefix(got, want) {
			t.Errorf("in %s:\n%s", zone, got)
		}
		if plan := c.inZone(zone, "EXPLAIN ANALYZE "+text); strings.Contains(plan, " 0 of them on other nodes") || !strings.Contains(plan, " 0 retried") {
			t.Errorf("in %s, the replicas did not run their tasks:\n%s", zone, plan)
		}
	}
}

func TestFinerTimesStillSelectKeys(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE e (k int, at timestamp, PRIMARY KEY (k, at))")
	c.must("INSERT INTO e (k, at) SELECT 1, timestamptz '2024-01-31 09:00Z' + n * interval '1 ms' FROM generate_series(0, 99) n")
	for condition, want := range map[string]string{
		"at >= '2024-01-31 10:00:00.0975'":                                "3",
		"at < timestamp '2024-01-31 10:00' + interval '2500 us'":          "2",
		"at = timestamptz '2024-01-31 10:00:00.001' + interval '1000 us'": "1",
	} {
		text := "SELECT count(*) FROM e WHERE k = 1 AND " + condition
		got, plan := c.inZone("Europe/Berlin", text), c.inZone("Europe/Berlin", "EXPLAIN ANALYZE "+text)
		if got != want || !strings.Contains(plan, ": "+want+" rows in") {
			t.Errorf("%s: got %s rows, want %s\n%s", condition, got, want, plan)
		}
	}
}

func TestTimesSurviveSpills(t *testing.T) {
	c := startSQL(t, 1, 1, "sql_query_memory=4MiB")[0]
	const text = "SELECT count(*), max(at)::text, min(length)::text FROM (SELECT DISTINCT timestamp '2024-01-31' + n * interval '1 us' AS at, " +
		"interval '1 mon' - n * interval '1 us' AS length FROM generate_series(1, 30000) n)"
	got, plan := c.must("%s", text), c.must("EXPLAIN ANALYZE %s", text)
	if got != "30000 | 2024-01-31 00:00:00.03 | 1 mon -00:00:00.03" || strings.Contains(plan, "spilled: 0 ") {
		t.Errorf("%s\n%s", got, plan)
	}
}

func TestCQLClientsSeeStoredTimes(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	const text = "SELECT ?::timestamptz + ?::interval AS later, timestamp '2024-01-31 10:00:00.0019' AS wall, interval '1 day -1 hour' AS length"
	hour := types.AppendDuration(nil, types.DurationValue{Nanos: 3600e9})
	c.params.Values = [][]byte{types.AppendInt64(nil, 1500), hour}
	res, err := c.page(text, nil)
	if err != nil {
		t.Fatal(err)
	}
	want := slices.Concat(types.AppendElement(nil, types.AppendInt64(nil, 3601500)), types.AppendElement(nil, types.AppendInt64(nil, 1706695200001)),
		types.AppendElement(nil, types.AppendDuration(nil, types.DurationValue{Nanos: 23 * 3600e9})))
	if !slices.Equal(res.Rows, want) {
		t.Errorf("got %x, want %x", res.Rows, want)
	}
	c.params.Values = nil
	c.refuses("SELECT interval '1 month -1 day'", nil, "cannot be a CQL duration")
}

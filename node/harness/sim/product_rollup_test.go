package sim

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
)

// One more series table has 'keep_rollup'. Its aggregates by time have to be those of all points that were ever written
// to it, whichever of them have expired.
const (
	rolledTable = "rolled" + seriesMark + "d"
	rollupTable = rolledTable + "_10s"
	rollupGroup = 20 // seconds
)

// rolledPoint is the key of a point.
type rolledPoint struct{ p, second int }

// seriesRollup writes points to the table with 'keep_rollup', and may then have the old ones summarised and dropped.
func (r *productRun) seriesRollup(s productStep) stepOutcome {
	return r.onSeries(s, func(x *productSeries, via int) {
		t := x.table(rolledTable)
		if x.rolled == nil {
			x.rolled = map[rolledPoint]int{}
			r.ddl(model.Accept, "CREATE TABLE %s (p int, at timestamp, v int, PRIMARY KEY (p, at)) WITH CLUSTERING ORDER BY (at %s) "+
				"AND series = {'keep': '10m', 'window': '1m', 'rollup': '10s', 'keep_rollup': '30d'}", t.FullName(), s.text("order"))
		}
		batch, cutoff := map[rolledPoint]string{}, r.rolledCutoff(t)
		for i := range 40 {
			at, v := rolledPoint{i % seriesCount, int(max(r.pointTime(x), cutoff) / 1000)}, r.next()
			x.rolled[at] = v
			batch[at] = fmt.Sprintf("INSERT INTO %s (p, at, v) VALUES (%d, %d000, %d); ", t.FullName(), at.p, at.second, v)
		}
		r.sleep(time.Microsecond)
		cql := "BEGIN UNLOGGED BATCH " + strings.Join(slices.Sorted(maps.Values(batch)), "") + "APPLY BATCH"
		r.insist(via, t, history.Statement{CQL: cql, Level: r.level(t), Timestamp: time.Now().UnixMicro()})
		if s.is("expires") && r.level(t) == consistency.Quorum { // without a quorum, the windows stay
			r.expireRolled(t)
		}
		r.checkRolled(x, r.coordinator(s))
	})
}

// rolledCutoff is the newest cut-off that any node has, in ms.
func (r *productRun) rolledCutoff(t *model.Table) int64 {
	return r.cutoffOf(&productSeries{keep: time.Minute}, t)
}

// expireRolled shortens keep until the old windows have expired. A node may be down if a quorum is left.
func (r *productRun) expireRolled(t *model.Table) {
	if r.hasFault("deaf", "isolate-unnoticed") || !r.tolerates(t) {
		r.heal()
	}
	due := time.Now().Add(-2 * time.Minute).Truncate(time.Minute).UnixMilli() // a window is closed for a minute first
	r.ddl(model.Accept, "ALTER TABLE %s WITH series = {'keep': '1m'}", t.FullName())
	r.await("retention", retryBound, func() string {
		if r.rolledCutoff(t) < due {
			return "the old windows of " + t.FullName() + " have not been summarised"
		}
		return ""
	})
	r.ddl(model.Accept, "ALTER TABLE %s WITH series = {'keep': '10m'}", t.FullName())
}

// checkRolled compares the aggregates of the table with those of all its points.
func (r *productRun) checkRolled(x *productSeries, via int) {
	if x.rolled == nil {
		return
	}
	type aggregates struct{ count, sum, least int }
	groups := map[rolledPoint]aggregates{}
	for at, v := range x.rolled {
		at.second -= at.second % rollupGroup
		g, ok := groups[at]
		if !ok {
			g.least = math.MaxInt
		}
		groups[at] = aggregates{g.count + 1, g.sum + v, min(g.least, v)}
	}
	var got, want []string
	for at, g := range groups {
		want = append(want, fmt.Sprint([]int{at.p, at.second, g.count, g.sum, g.least}))
	}
	query := chooseSQL + fmt.Sprintf("SELECT p, CAST(extract(epoch FROM bucket) AS bigint), n, total, least FROM "+
		"(SELECT p, time_bucket(interval '%d seconds', at) AS bucket, count(v) AS n, sum(v) AS total, min(v) AS least "+
		"FROM TABLE GROUP BY 1, 2) AS buckets", rollupGroup)
	t := x.table(rolledTable)
	for _, row := range r.seriesRows(via, t, query) {
		got = append(got, fmt.Sprint(numbersIn(row)))
	}
	since := r.seriesRows(via, t, chooseSQL+"SELECT count(v) FROM TABLE WHERE at >= '1990-01-01'")
	got, want = append(got, fmt.Sprint(numbersIn(since[0]))), append(want, fmt.Sprint([]int{len(x.rolled)}))
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) {
		r.failf("wrong data", "%s on %s through node %d has %s", query, t.FullName(), via, firstDifference(got, want))
	}
}

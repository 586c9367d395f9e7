package sim

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A keyspace may have three more tables, which the model doesn't describe: a series table, an ordinary twin that gets
// the same writes, and a log table. The twin is the judge of the series table: every query has to give equal rows.
const (
	seriesMark = "_ts_" // in the names of those tables
	pointTable = "points" + seriesMark + "a"
	twinTable  = "points" + seriesMark + "b"
	logTable   = "log" + seriesMark + "c"

	seriesKeep  = 10 * time.Minute
	seriesSpan  = 240 // points are up to so many seconds old, so they are in several windows of a minute
	seriesCount = 5
	seriesPage  = "173"
)

// longRun returns a number of points that exceeds a full chunk. Random sizes shrink chunks, and also pages: reading that
// many points again and again would take minutes.
func longRun() int {
	if sizes.Current() != "" {
		return 150
	}
	return 1100
}

// productSeries is what a run knows of those tables.
type productSeries struct {
	keyspace *model.Keyspace
	timeType string
	purges   bool            // the series table has no grace, so it drops write timestamps within seconds
	keep     time.Duration   // the shortest that the tables have had
	cutoff   int64           // ms; no older point is written
	followed int64           // ms; the twin has no older point
	lines    map[int]logLine // of the log table, by their values

	rolled map[rolledPoint]int // all points of the table with 'keep_rollup'; nil: it does not exist
}

// logLine is one INSERT into the log table.
type logLine struct {
	arrival int64 // ms
	unsure  bool
}

// reset describes empty tables.
func (x *productSeries) reset() {
	x.keep, x.cutoff, x.followed, x.lines = seriesKeep, math.MinInt64, math.MinInt64, map[int]logLine{}
	clear(x.rolled)
}

func (x *productSeries) table(name string) *model.Table {
	return &model.Table{Keyspace: x.keyspace.Name, Name: name}
}

func (x *productSeries) tables() []*model.Table {
	tables := []*model.Table{x.table(pointTable), x.table(twinTable), x.table(logTable)}
	if x.rolled != nil {
		tables = append(tables, x.table(rolledTable))
	}
	return tables
}

// at is a time as a term of the time column.
func (x *productSeries) at(ms int64) string {
	switch x.timeType {
	case "bigint":
		return fmt.Sprint(ms * 1e6)
	case "timeuuid":
		return fmt.Sprintf("minTimeuuid(%d)", ms)
	}
	return fmt.Sprint(ms)
}

// liveSeries returns the series tables, unless there are none or their keyspace was dropped.
func (r *productRun) liveSeries() *productSeries {
	if x := r.series; x != nil && r.db[x.keyspace.Name] == x.keyspace {
		return x
	}
	return nil
}

// seriesTables returns them for a repair.
func (r *productRun) seriesTables() []*model.Table {
	x := r.liveSeries()
	if x == nil {
		return nil
	}
	rollups := x.table(rollupTable)
	if slices.ContainsFunc(r.usable(), func(i int) bool { return r.definition(i, rollups) != nil }) {
		return append(x.tables(), rollups)
	}
	return x.tables()
}

// onSeries runs an action on the series tables, and creates them first if there are none.
func (r *productRun) onSeries(s productStep, do func(x *productSeries, via int)) stepOutcome {
	if r.liveSeries() == nil && r.createSeries(s) == stepSkipped {
		return stepSkipped
	}
	do(r.series, r.coordinator(s))
	return stepRan
}

func (r *productRun) createSeries(s productStep) stepOutcome {
	k := r.chooseKeyspace(s)
	if r.moves.changesLevels {
		r.settle()
	}
	if k == nil || r.ring.Replicas(k.Replication) == 0 {
		return stepSkipped
	}
	x := &productSeries{keyspace: k, timeType: s.text("clock"), purges: s.is("purges")}
	x.reset()
	r.series, k.HasSeries = x, true
	columns := fmt.Sprintf("(p int, at %s, v int, d double, note text, z int STATIC, PRIMARY KEY (p, at)) WITH CLUSTERING ORDER BY (at %s)",
		x.timeType, s.text("order"))
	option, grace := "series = {'keep': '10m', 'window': '1m'", map[bool]int{false: 86400}[x.purges]
	unit := map[string]string{"bigint": ", 'unit': 'ns'"}[x.timeType]
	r.ddl(model.Accept, "CREATE TABLE %s.%s %s AND %s%s, 'rollup': '10s'} AND gc_grace_seconds = %d", k.Name, pointTable, columns, option, unit, grace)
	r.ddl(model.Accept, "CREATE TABLE %s.%s %s", k.Name, twinTable, columns)
	r.ddl(model.Accept, "CREATE TABLE %s.%s (n int) WITH %s} AND gc_grace_seconds = %d", k.Name, logTable, option, grace)
	r.ddl(model.Accept, "CREATE INDEX ON %s.%s (z)", k.Name, pointTable)
	return stepRan
}

// dropSeries drops the tables. That is also what happens before an acknowledged write may be lost or come back,
// because the twins could then differ.
func (r *productRun) dropSeries() {
	x := r.liveSeries()
	if x == nil {
		return
	}
	r.withdrawWish()
	for _, t := range x.tables() {
		r.ddl(model.Accept, "DROP TABLE %s", t.FullName())
	}
	r.series, x.keyspace.HasSeries = nil, false
}

// writeTwins runs a statement, in which TABLE stands for the table, on both tables with one timestamp. Each attempt on
// the series table has a later one, because the table may have dropped the earlier one meanwhile.
func (r *productRun) writeTwins(x *productSeries, via int, cql string, late bool) {
	points, twin := x.table(pointTable), x.table(twinTable)
	s := history.Statement{CQL: strings.ReplaceAll(cql, "TABLE", points.FullName())}
	s.Timestamp = time.Now().Add(-20 * time.Second).UnixMicro() // of a late write, which loses against the latest ones
	r.await("unavailable", retryBound, func() string {
		r.sleep(time.Microsecond)
		if s.Level = r.level(points); !late || x.purges {
			s.Timestamp = time.Now().UnixMicro()
		}
		_, err := r.send(via, s)
		if err == nil {
			return ""
		}
		if rejected(err) {
			r.failf("refused", "%.300s: %v", s.CQL, err)
		}
		if !r.tolerates(points) {
			r.heal()
		}
		return fmt.Sprintf("%.300s: %v", s.CQL, err)
	})
	s.CQL = strings.ReplaceAll(cql, "TABLE", twin.FullName())
	r.insist(via, twin, s)
}

// pointTime draws a time that the series table accepts for at least a few minutes. Whole seconds make duplicates likely.
func (r *productRun) pointTime(x *productSeries) int64 {
	second := time.Now().Unix() + 20 - int64(hash(r.w.seed, "point", r.next())%seriesSpan)
	return max(second*1000, x.cutoff)
}

// seriesWrite writes to the twins.
func (r *productRun) seriesWrite(s productStep) stepOutcome {
	return r.onSeries(s, func(x *productSeries, via int) {
		p, at := s.number("p")%seriesCount, r.pointTime(x)
		where := fmt.Sprintf(" WHERE p = %d AND at = %s", p, x.at(at))
		var statements []string
		insert := func(p int, at int64) {
			n := r.next()
			statements = append(statements, fmt.Sprintf("INSERT INTO TABLE (p, at, v, d) VALUES (%d, %s, %d, %d.25)", p, x.at(at), n, n%7))
		}
		switch s.text("do") {
		case "scatter":
			for i := range 40 {
				insert(i%seriesCount, r.pointTime(x))
			}
		case "run":
			for i := range longRun() {
				insert(p, at+int64(i)*7)
			}
		case "update":
			statements = append(statements, fmt.Sprintf("UPDATE TABLE SET note = 'n%d', d = null", r.next())+where)
		case "static":
			statements = append(statements, fmt.Sprintf("UPDATE TABLE SET z = %d WHERE p = %d", r.next()%2, p))
		case "delete-row":
			statements = append(statements, "DELETE FROM TABLE"+where)
		case "delete-range":
			statements = append(statements, fmt.Sprintf("DELETE FROM TABLE WHERE p = %d AND at >= %s AND at < %s", p, x.at(at), x.at(at+70_000)))
		case "delete-series":
			statements = append(statements, fmt.Sprint("DELETE FROM TABLE WHERE p = ", p))
		}
		for batch := range slices.Chunk(statements, 220) {
			r.writeTwins(x, via, "BEGIN UNLOGGED BATCH "+strings.Join(batch, "; ")+" APPLY BATCH", s.is("late"))
		}
	})
}

// logWrite appends lines to the log table. A line whose outcome is unknown is not repeated.
func (r *productRun) logWrite(s productStep) stepOutcome {
	return r.onSeries(s, func(x *productSeries, via int) {
		r.awaitClocks()
		t := x.table(logTable)
		for range 8 {
			n, line := r.next(), logLine{arrival: r.pointTime(x)}
			cql := fmt.Sprintf("INSERT INTO %s (arrival, n) VALUES (%d, %d)", t.FullName(), line.arrival, n)
			if _, err := r.send(via, history.Statement{CQL: cql, Level: r.level(t)}); err != nil {
				r.needFault(cql, err)
				line.unsure = true
			}
			x.lines[n] = line
		}
	})
}

// definition returns a table as a node knows it.
func (r *productRun) definition(via int, t *model.Table) *schema.Table {
	found, _ := r.metadata(via).Catalog.Table(t.Keyspace, t.Name)
	return found
}

// cutoffOf returns the newest retention cut-off that any node has, in ms. It fails if points have expired too early.
func (r *productRun) cutoffOf(x *productSeries, t *model.Table) int64 {
	cutoff := int64(math.MinInt64)
	for _, i := range r.usable() {
		if found := r.definition(i, t); found != nil && found.Series.Oldest != math.MinInt64 {
			cutoff = max(cutoff, found.Series.TimeOf(found.Series.Cutoff()).UnixMilli())
		}
	}
	if cutoff > time.Now().Add(clockLead-x.keep).UnixMilli() {
		r.failf("retention", "%s keeps %v, but its points before %v have expired", t.FullName(), x.keep, time.UnixMilli(cutoff).UTC())
	}
	return cutoff
}

// seriesExpire shortens keep until the old windows have expired, also while a node is down, and lengthens it again.
func (r *productRun) seriesExpire(s productStep) stepOutcome {
	return r.onSeries(s, func(x *productSeries, _ int) {
		if r.hasFault("deaf", "isolate-unnoticed") {
			r.heal() // the first member may be one that is not known to be down
		}
		x.keep = time.Minute
		for _, t := range []*model.Table{x.table(pointTable), x.table(logTable)} {
			due := time.Now().Add(-x.keep).Truncate(time.Minute).UnixMilli()
			r.ddl(model.Accept, "ALTER TABLE %s WITH series = {'keep': '1m'}", t.FullName())
			r.await("retention", retryBound, func() string {
				if r.cutoffOf(x, t) < due {
					return "the old windows of " + t.FullName() + " have not expired"
				}
				return ""
			})
			r.ddl(model.Accept, "ALTER TABLE %s WITH series = {'keep': '10m'}", t.FullName())
		}
		via, points := r.coordinator(s), x.table(pointTable)
		r.followCutoff(x, via, r.cutoffOf(x, points))
		x.cutoff = max(x.cutoff, r.cutoffOf(x, x.table(logTable))) // later writes suit both tables
		cql := fmt.Sprintf("INSERT INTO %s (p, at) VALUES (0, %s)", points.FullName(), x.at(r.cutoffOf(x, points)-1))
		if _, err := r.send(via, history.Statement{CQL: cql, Level: r.level(points)}); !rejected(err) {
			r.failf("accepted", "%s has to be refused, got %v", cql, err)
		}
	})
}

// followCutoff deletes from the twin what has expired in the series table.
func (r *productRun) followCutoff(x *productSeries, via int, cutoff int64) {
	twin := x.table(twinTable)
	seriesWith := func(comparison string) []string {
		const query = "SELECT p FROM TABLE WHERE p IN (0, 1, 2, 3, 4) AND at %s %s PER PARTITION LIMIT 1"
		return r.seriesRows(via, twin, fmt.Sprintf(query, comparison, x.at(cutoff)))
	}
	// A series loses its static columns some time after its last point, unless replicas are down. So both tables get
	// that deletion now.
	remaining := seriesWith(">=")
	for _, p := range seriesWith("<") {
		if !slices.Contains(remaining, p) {
			r.writeTwins(x, via, "DELETE z FROM TABLE WHERE p = "+p, false)
		}
	}
	cql := fmt.Sprintf("DELETE FROM %s WHERE p IN (0, 1, 2, 3, 4) AND at < %s", twin.FullName(), x.at(cutoff))
	r.sleep(time.Microsecond)
	r.insist(via, twin, history.Statement{CQL: cql, Level: r.level(twin), Timestamp: time.Now().UnixMicro()})
	x.cutoff, x.followed = max(x.cutoff, cutoff), cutoff
}

// seriesRestore backs the tables up, and restores the series table and the log table under other names.
func (r *productRun) seriesRestore(s productStep) stepOutcome {
	return r.onSeries(s, func(x *productSeries, _ int) {
		r.deliverHints()
		r.withdrawWish()
		r.settle()
		if k := x.keyspace; r.ring.Replicas(k.Replication) < k.Replication.Factor() {
			return // a restore writes at ALL
		}
		via, folder := r.coordinator(s), filepath.Join(r.folder, fmt.Sprint("series", r.next()))
		r.checkSeries(via)
		before := r.metadata(via).Catalog
		_, err := r.command("backup", "--no-encryption", "--host", ip(via), folder)
		r.judge(model.Accept, "backup", err)
		for _, name := range []string{pointTable, logTable} {
			from, copied := x.table(name), x.table(name+"_copy")
			_, err = r.command("restore", "--temp-dir", r.folder, "--host", ip(via), "--as", copied.FullName(), folder, from.FullName())
			r.judge(model.Accept, "the restore of "+from.FullName(), err)
			r.awaitContact()
			got, want := r.seriesRows(via, copied, "SELECT * FROM TABLE"), r.seriesRows(via, from, "SELECT * FROM TABLE")
			was, _ := before.Table(from.Keyspace, from.Name)
			if was.Epoch == r.definition(via, from).Epoch && r.cutoffOf(x, copied) <= r.cutoffOf(x, from) && !slices.Equal(got, want) {
				r.failf("wrong data", "%s was restored with %s", from.FullName(), firstDifference(got, want))
			}
			r.ddl(model.Accept, "DROP TABLE %s", copied.FullName())
		}
	})
}

// seriesUpkeep has all nodes flush, pack and compact, or gives the tables the time to purge, or empties or drops them.
func (r *productRun) seriesUpkeep(s productStep) stepOutcome {
	return r.onSeries(s, func(x *productSeries, via int) {
		switch what := s.text("upkeep"); what {
		case "purge":
			r.settle()
			r.writeTwins(x, r.coordinator(s), "DELETE FROM TABLE WHERE p = -1", false)
			r.sleep(12 * time.Second)
		case "repair":
			r.settle()
			r.repair(r.coordinator(s), x.table(pointTable), "")
		case "truncate":
			for _, t := range x.tables() {
				r.ddl(model.Accept, "TRUNCATE %s", t.FullName())
			}
			x.reset()
		case "drop":
			r.dropSeries()
		default:
			r.admin(via, "POST /v1/%s", what)
		}
	})
}

func (r *productRun) seriesRows(via int, t *model.Table, query string) []string {
	defer func(setup productStep) { r.setup = setup }(r.setup)
	r.setup = r.setup.with("page", seriesPage) // pages of three rows would take seconds
	return r.insist(via, t, history.Statement{CQL: strings.ReplaceAll(query, "TABLE", t.FullName()), Level: r.level(t)})
}

func firstDifference(got, want []string) string {
	i := 0
	for i < len(got) && i < len(want) && got[i] == want[i] {
		i++
	}
	return fmt.Sprintf("%d rows instead of %d; from row %d on %q instead of %q", len(got), len(want), i,
		got[i:min(i+3, len(got))], want[i:min(i+3, len(want))])
}

// checkSeries compares the series table with its twin, and the log table with its lines.
func (r *productRun) checkSeries(via int) {
	x := r.liveSeries()
	if x == nil {
		return
	}
	from, p := r.pointTime(x), r.next()%seriesCount
	queries := []string{
		"SELECT * FROM TABLE",
		fmt.Sprintf("SELECT at, v FROM TABLE WHERE p = %d AND at >= %s AND at < %s ORDER BY at DESC", p, x.at(from), x.at(from+90_000)),
		"SELECT p, at, v FROM TABLE PER PARTITION LIMIT 2",
		"SELECT p, at, v FROM TABLE WHERE z = 1 ALLOW FILTERING",
		chooseSQL + "SELECT p, count(*), count(v), sum(v), min(d), max(d), max(note) FROM TABLE GROUP BY p ORDER BY p",
	}
	if x.timeType == "timestamp" {
		queries = append(queries, chooseSQL+"SELECT p, time_bucket(interval '20 seconds', at), count(v), sum(d) FROM TABLE GROUP BY 1, 2 ORDER BY 1, 2")
	}
	for _, query := range queries {
		r.compareTwins(x, via, query)
	}
	r.checkLog(x, via)
	r.checkRolled(x, via)
}

// compareTwins runs a query on both tables, again if a window has expired meanwhile.
func (r *productRun) compareTwins(x *productSeries, via int, query string) {
	points := x.table(pointTable)
	for {
		epoch, cutoff := r.definition(via, points).Epoch, r.cutoffOf(x, points)
		if cutoff > x.followed {
			r.followCutoff(x, via, cutoff)
			r.awaitContact()
			continue
		}
		got, want := r.seriesRows(via, points, query), r.seriesRows(via, x.table(twinTable), query)
		if slices.Equal(got, want) {
			return
		}
		if r.definition(via, points).Epoch == epoch && r.cutoffOf(x, points) == cutoff {
			r.failf("wrong data", "%s on %s through node %d has %s", query, points.FullName(), via, firstDifference(got, want))
		}
	}
}

// checkLog requires each acknowledged line exactly once, unless it has expired.
func (r *productRun) checkLog(x *productSeries, via int) {
	t, found := x.table(logTable), map[int]int{}
	expired := int64(math.MinInt64)
	if s := r.definition(via, t).Series; s.Oldest != math.MinInt64 {
		expired = s.Cutoff()
	}
	for _, row := range r.seriesRows(via, t, "SELECT * FROM TABLE") {
		n := numbersIn(row)[0]
		if line, written := x.lines[n]; !written || found[n] > 0 || line.arrival < expired {
			r.failf("wrong data", "%s through node %d has the line %d twice, or although it has expired: %+v", t.FullName(), via, n, line)
		}
		found[n]++
	}
	cutoff := r.cutoffOf(x, t)
	for n, line := range x.lines {
		if found[n] == 0 && !line.unsure && line.arrival >= cutoff {
			r.failf("wrong data", "%s through node %d lacks the line %d", t.FullName(), via, n)
		}
	}
}

// TestWholeProductSeries takes series tables through missed writes, a purge, crashes, moves, expiry and a restore.
func TestWholeProductSeries(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const steps = `
series-write do=run
series-write do=static
log-write
down how=crash node=2
series-write do=delete-range
series-write
series-upkeep upkeep=compact
series-expire
series-rollup expires=yes
check
heal
series-upkeep upkeep=purge
check node=2
series-write do=update
power-loss
join
series-write late=yes
log-write
series-rollup expires=no
series-restore
decommission node=1
maintain what=scrub
`
	for _, first := range []string{
		"create-keyspace east=3\nseries-write purges=yes",
		"create-keyspace east=1\nseries-write clock=timeuuid order=DESC purges=no", // no other replica hides what streaming loses
	} {
		script, err := parseScript("cluster east=3 hints=none\n" + first + steps)
		if err != nil {
			t.Fatal(err)
		}
		reportScript(t, runScript(t, script))
	}
}

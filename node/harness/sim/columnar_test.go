package sim

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/postgres/settings"
	shortcuts "github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

var columnarSeeds = flag.Uint64("columnar-seeds", 0, "run so many seeds of TestColumnarCacheChangesNoAnswer, from -seed on")

const (
	longPartitions  = 3
	livePartitions  = 40
	longPartitionOf = 100 // rows, at first
)

// liveShapes are the definitions of the table, after its common columns.
var liveShapes = []string{
	"c int, shared int STATIC, PRIMARY KEY (p, c))",
	"c decimal, shared int STATIC, PRIMARY KEY (p, c)) WITH CLUSTERING ORDER BY (c DESC)",
	"c int, shared int, PRIMARY KEY (p, c))",
	"c int, shared int, PRIMARY KEY ((p, c)))",
	"c int, shared int STATIC, PRIMARY KEY (p, c)) WITH memory = true",
}

// In these statements, $p and $c are a row's key, $d is a later clustering key, $n any number, and $t a TTL.
var (
	rowWrites = []string{
		"INSERT INTO check.live (p, c, v, f, s) VALUES ($p, $c, $n, $n.25, 's$t')",
		"INSERT INTO check.live (p, c, v, d) VALUES ($p, $d, -$n, $n.$t) USING TTL $t",
		"UPDATE check.live SET v = $n000000000, s = 'text $n' WHERE p = $p AND c = $c",
		"UPDATE check.live USING TTL $t SET s = '', f = -$n WHERE p = $p AND c = $c",
		"UPDATE check.live USING TTL $t SET m[$t] = $n WHERE p = $p AND c = $c",
		"UPDATE check.live SET m = {$t: $n} WHERE p = $p AND c = $c",
		"UPDATE check.live USING TIMESTAMP $n SET v = $n WHERE p = $p AND c = $d",
		"DELETE v, s, m[$t] FROM check.live WHERE p = $p AND c = $c",
		"DELETE FROM check.live WHERE p = $p AND c = $c",
	}
	rangeWrites = []string{
		"DELETE FROM check.live WHERE p = $p AND c > $c AND c <= $d",
		"DELETE FROM check.live WHERE p = $p AND c >= $c AND c < $d",
		"DELETE FROM check.live WHERE p = $p AND c < $c",
		"DELETE FROM check.live WHERE p = $p AND c >= $c",
		"DELETE FROM check.live WHERE p = $p",
	}
	staticWrites = []string{
		"UPDATE check.live SET shared = $n WHERE p = $p",
		"UPDATE check.live USING TTL $t SET shared = $n WHERE p = $p",
		"INSERT INTO check.live (p, c, shared) VALUES ($p, $c, $n) USING TTL $t",
		"DELETE shared FROM check.live WHERE p = $p",
	}
	sqlWrites = []string{
		"INSERT INTO check.live (p, c, v, s) VALUES ($p, $d, $n, 's$t') ON CONFLICT (p, c) DO UPDATE SET v = -$n",
		"UPDATE check.live SET v = v + $n, s = NULL WHERE p = $p AND c = $c",
		"UPDATE check.live SET f = $n WHERE p = $p AND c BETWEEN $c AND $d",
		"DELETE FROM check.live WHERE p = $p AND c BETWEEN $c AND $d",
	}
	// Rows with the same first column must come in the same order.
	liveQueries = []string{
		"SELECT $k, * FROM check.live x",
		"SELECT $k, c, v FROM check.live x",
		"SELECT $k, c, shared, s FROM check.live x",
		"SELECT $k, c, s, d FROM check.live x WHERE v > $n AND f + 0 < 1000",
		"SELECT $k, c, f FROM check.live x WHERE v < 0",
		"SELECT count(*) FROM check.live x",
		"SELECT min(v), max(v), count(v), min(s), max(s), max(c), sum(f), sum(d), count(shared) FROM check.live x",
		"SELECT s, count(*), sum(v) FROM check.live x GROUP BY s",
		"SELECT 0, p, c, v FROM check.live x ORDER BY v DESC NULLS LAST, p, c LIMIT 5",
		"SELECT a.p, count(*), sum(b.f) FROM check.live a JOIN check.live b ON a.v = b.v WHERE a.s = 's$t' GROUP BY a.p",
	}
)

// liveTable is a table that changes at random, and whose queries are asked with and without the columnar cache.
type liveTable struct {
	topologyStory
	random  *rand.Rand
	members int
	writer  int // the index of the machine that coordinates writes
	name    string
	key     string // an expression that tells partitions apart
	writes  []string
	ends    [livePartitions]int // above the clustering keys of each partition

	transactional bool
	reader        *sqlSession // holds a snapshot, or is nil
	log           []string
}

func TestColumnarCacheChangesNoAnswer(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for i := range cmp.Or(*columnarSeeds, testscale.Count[uint64](1, 1, 200)) {
		for _, members := range []int{1, 3} {
			for _, transactional := range []bool{false, true} {
				t.Run(fmt.Sprintf("seed=%d,nodes=%d,snapshot=%t", *seed+i, members, transactional), func(t *testing.T) {
					tellTopology(t, strings.Repeat("a ", members+1), 1, fmt.Sprint("'a': ", members), func(s topologyStory) {
						random := rand.New(rand.NewPCG(*seed+i, uint64(members)))
						l := &liveTable{topologyStory: s, random: random, members: members, transactional: transactional}
						l.create(liveShapes[int(*seed+i-1)%len(liveShapes)])
						l.live()
					})
				})
			}
		}
	}
}

// With these sizes, partitions span blocks, and the background job merges and splits blocks all the time.
func TestSmallColumnarBlocksChangeNoAnswer(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const small sizes.Choice = "distributed.pageRows=12,distributed.fewChanges=2,distributed.rowsPerRequest=1"
	var out strings.Builder
	args := append(sizetest.Arguments(small), "-test.run=^TestColumnarCacheChangesNoAnswer$/snapshot=false")
	if err := startStill(t.Context(), args, &out); err != nil {
		t.Errorf("%q: %v\n%s", args, err, &out)
	}
}

func (l *liveTable) create(shape string) {
	l.name, l.key, l.writes = "check.live", "p", slices.Concat(rowWrites, rowWrites)
	if l.transactional {
		l.name, l.writes = "app.live", sqlWrites
		l.do("CREATE SCHEMA app")
		l.do(chooseSQL + "CREATE TABLE app.live (p int, c int, v bigint, f float8, d numeric, s text, shared int, " +
			"PRIMARY KEY ((p), c))")
	} else {
		l.do("CREATE TABLE check.live (p int, v bigint, f double, d decimal, s text, m map<int, int>, " + shape)
		if strings.Contains(shape, "((p, c))") {
			l.key = "p * 10000 + c"
		} else if l.writes = append(l.writes, rangeWrites...); strings.Contains(shape, "STATIC") {
			l.writes = append(l.writes, staticWrites...)
		}
	}
	for p := range livePartitions {
		if l.append(p, p%4); p < longPartitions {
			l.append(p, longPartitionOf)
		}
	}
	for i := range l.machines {
		l.settings[i+1] = func(c *config.Config) {
			c.Purge = "off" // Once a sweep has freed an expired value, a query at an earlier time may or may not see it.
			c.MaxHintsSizePerHost, c.SQLBlockCacheSize = 1, 1<<20
			c.SQLBlockDiskSize = pick[config.Size](l.random, 0, 512<<10, 1<<30, 1<<30, 1<<30)
		}
	}
	for i := range l.members {
		l.restart(i + 1)
	}
}

func (l *liveTable) live() {
	defer l.endSnapshot()
	steps := 60 / l.members
	if *columnarSeeds > 0 || testscale.AtLeast(testscale.Campaign) {
		steps *= 2
	}
	if l.transactional {
		steps /= 3 // Its writes cost more.
	}
	for step := range steps {
		if step == steps*3/4 {
			l.note("a node joins")
			l.endSnapshot()
			l.machines[l.members].turnOn()
			for range 3 {
				time.Sleep(300 * time.Millisecond)
				l.write()
				l.compare()
			}
			l.members++
			l.awaitMembers()
		}
		if l.transactional && (l.reader == nil || l.random.IntN(5) == 0) {
			l.endSnapshot()
			l.note("a snapshot begins")
			l.reader = l.begin(l.random.IntN(l.members), settings.RepeatableRead)
			l.reader.want("SELECT count(*) >= 0 FROM app.live", "True")
		}
		l.write()
		l.disturb()
		l.compare()
	}
}

func (l *liveTable) note(format string, args ...any) {
	l.log = append(l.log, fmt.Sprintf("%d: ", time.Now().Unix())+fmt.Sprintf(format, args...))
}

func (l *liveTable) do(statement string) {
	l.t.Helper()
	l.note("%s", statement)
	if err := l.via(l.writer, statement).Err; err != nil {
		l.t.Fatalf("%s: %v", statement, err)
	}
}

// expand fills a statement's placeholders, for a partition.
func (l *liveTable) expand(text string, p int) string {
	c := l.random.IntN(l.ends[p] + 1)
	return strings.NewReplacer("check.live", l.name, "$k", l.key, "$p", fmt.Sprint(p), "$c", fmt.Sprint(c),
		"$d", fmt.Sprint(c+l.random.IntN(8)), "$n", fmt.Sprint(1+l.random.IntN(999)),
		"$t", fmt.Sprint(pick(l.random, 1, 2, 3, 4, 9, 100))).Replace(text)
}

// append leaves gaps between the clustering keys.
func (l *liveTable) append(p, rows int) {
	first := l.ends[p] + 8
	l.ends[p] = first + 2*rows
	l.do(fmt.Sprintf(chooseSQL+"INSERT INTO %s (p, c, v, f, d, s) SELECT %d, n, nullif(n %% 97, 4), n %% 50, n * 0.25, "+
		"'s' || n %% 5 FROM generate_series(%d, %d, 2) n", l.name, p, first, l.ends[p]-1))
}

func (l *liveTable) write() {
	for range l.random.IntN(8) {
		p := l.random.IntN(pick(l.random, longPartitions, 8, livePartitions))
		one := func() string { return l.expand(pick(l.random, l.writes...), p) }
		switch kind := l.random.IntN(12); {
		case kind == 0:
			l.append(p%longPartitions, pick(l.random, 1, 5, 5, 35))
		case l.transactional:
			l.do(chooseSQL + one())
		case kind == 1:
			l.do("BEGIN UNLOGGED BATCH " + one() + "; " + one() + "; " + one() + "; APPLY BATCH")
		default:
			l.do(one())
		}
	}
}

// disturb lets time pass for the background job and for TTLs, or causes a rarer event.
func (l *liveTable) disturb() {
	switch kind := l.random.IntN(40); {
	case kind < 16:
		time.Sleep(time.Duration(l.random.IntN(3000)) * time.Millisecond)
	case kind < 18:
		l.restart(1 + l.random.IntN(l.members))
	case kind == 18:
		l.endSnapshot()
		l.do(l.expand("ALTER TABLE check.live DROP s", 0))
		l.do(l.expand("ALTER TABLE check.live ADD s text", 0))
	case kind < 21 && l.members == 1:
		l.evict()
	case l.members >= 3:
		deaf := 1 + l.random.IntN(l.members)
		l.writer = deaf % l.members
		l.note("node %d misses writes", deaf)
		if l.net.Deafen(ip(deaf), rpc.VerbWrite); l.transactional {
			l.loseCommitsTo(deaf)
		}
		l.write()
		time.Sleep(100 * time.Millisecond)
		l.endLosses()
		if l.net.HealAll(); kind < 23 {
			l.note("repair")
			l.mustPost(1, "/v1/repair/%s", strings.ReplaceAll(l.name, ".", "/"))
		}
	}
	l.write()
}

func (l *liveTable) restart(i int) {
	l.endSnapshot()
	if m := l.machines[i-1]; l.random.IntN(3) > 0 {
		l.note("node %d restarts", i)
		l.ok(m.off())
	} else {
		time.Sleep(pick(l.random, 0, sealedAfter))
		l.note("node %d crashes", i)
		m.crash(disk.Cut{Keep: pick(l.random, 50, 100), Seed: l.random.Uint64()})
	}
	time.Sleep(time.Second)
	l.machines[i-1].turnOn()
	l.awaitMembers()
}

func (l *liveTable) awaitMembers() {
	if !l.ready(l.machines[:l.members], startBound+joinBound) {
		l.t.FailNow()
	}
}

// evict scans a table that is larger than the cache's memory, once the other blocks are idle.
func (l *liveTable) evict() {
	l.do("CREATE TABLE IF NOT EXISTS check.ballast (k int PRIMARY KEY, s text)")
	l.do(chooseSQL + "INSERT INTO check.ballast (k, s) SELECT n, repeat('x', 30000) || n FROM generate_series(1, 40) n")
	time.Sleep(61 * time.Second)
	l.do(chooseSQL + "SELECT max(length(s)) FROM check.ballast x")
}

func (l *liveTable) endSnapshot() {
	if l.reader != nil {
		l.reader.close()
		l.reader = nil
	}
}

// compare asks the cache first, before an ordinary read has repaired the replicas.
func (l *liveTable) compare() {
	text, via := l.expand(pick(l.random, liveQueries[:pick(l.random, 3, len(liveQueries))]...), 0), 1+l.random.IntN(l.members)
	now := time.Now().Unix() + pick[int64](l.random, 0, 0, 0, 0, -1, -3, -20, 2, 5)
	inSnapshot := l.reader != nil && l.random.IntN(3) > 0
	l.note("through node %d, at %d, in the snapshot %t: %s", via, now, inSnapshot, text)
	ask := func() (rows []string) {
		if inSnapshot {
			all, err := l.reader.run(text)
			l.ok(err)
			rows = strings.Split(all, ", ")
		} else {
			p := query.Params{Level: consistency.Quorum, Timestamp: query.NoTimestamp, HasNow: true, NowSeconds: now}
			res, err := l.node(via).Engine().Query(l.t.Context(), &query.Session{Language: query.LanguageSQL}, text, &p)
			l.ok(err)
			rows = rowsOf(res)
		}
		first := func(row string) string { return row[:strings.IndexByte(row, '|')+1] }
		slices.SortStableFunc(rows, func(a, b string) int { return cmp.Compare(first(a), first(b)) })
		return rows
	}
	cached := ask()
	shortcuts.ColumnCache.Switch(false)
	defer shortcuts.ColumnCache.Reset()
	if plain := ask(); !slices.Equal(cached, plain) {
		only := func(a, b []string) []string {
			return slices.DeleteFunc(slices.Clone(a), func(row string) bool { return slices.Contains(b, row) })
		}
		l.t.Fatalf("%s\n%d rows with the cache, and %d without; only with it: %q; only without it: %q",
			strings.Join(l.log, "\n"), len(cached), len(plain), only(cached, plain), only(plain, cached))
	}
}

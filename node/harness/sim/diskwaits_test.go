package sim

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// diskWait is the duration of a read or a sync. All other work of a request takes less.
const diskWait = 10 * time.Millisecond

// coldTable describes a table with the rows 0 to 64, each of which fills a block. @ stands for its name.
type coldTable struct{ keyspace, create, fill string }

const (
	coldColumns = "CREATE TABLE @ (p int, c int, v int, pad text, PRIMARY KEY "
	coldInsert  = "SQL: INSERT INTO @ (p, c, v, pad) SELECT %s, i, least(i, 1), repeat('x', 8200) " +
		"FROM generate_series(0, 64) AS i"
)

var (
	coldPlain  = coldTable{"check", coldColumns + "(p))", fmt.Sprintf(coldInsert, "i")}
	coldWide   = coldTable{"check", coldColumns + "(p, c))", fmt.Sprintf(coldInsert, "0")}
	coldSQL    = coldTable{"pg", coldPlain.create, coldPlain.fill}
	coldUnique = coldSQL.with("CREATE UNIQUE INDEX ON @ (c)")
	coldParent = coldSQL.with("SQL: CREATE TABLE @_c (id int PRIMARY KEY, p int REFERENCES @ (p))")
	coldView   = coldPlain.with("CREATE MATERIALIZED VIEW @_v AS SELECT * FROM @ " +
		"WHERE p IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, p)")
	coldCounter = coldTable{"check", "CREATE TABLE @ (p int, c int, pad text, n counter, PRIMARY KEY (p, c, pad))",
		"UPDATE @ SET n = n + 1 WHERE p = 0 AND c IN (0, KEYS) AND pad = PAD"}
)

func (c coldTable) with(statement string) coldTable {
	c.create += "\n" + statement
	return c
}

// diskCase has the most disk waits that may follow each other in a statement on a sole node. KEYS is 1 to
// 64. A statement after "BEGIN; " is followed by COMMIT.
type diskCase struct {
	most      int
	table     coldTable
	statement string
}

// readWaits counts reads. Filters and index blocks are cached, and rows are not.
var readWaits = []diskCase{
	{1, coldPlain, "SELECT v FROM @ WHERE p = 7 => 1"},
	{2, coldWide, "SELECT c FROM @ WHERE p = 0 AND c >= 7 LIMIT 2 => 7, 8"},
	{5, coldPlain, "SELECT sum(c) FROM @ WHERE p IN (KEYS) => 2080"},
	{7, coldPlain, "BEGIN; SELECT c FROM @ WHERE p IN (KEYS)"},
	{6, coldWide, "SELECT sum(c) FROM @ WHERE p = 0 AND c IN (KEYS) => 2080"},
	{13, coldWide, "SELECT c FROM @ WHERE p = 0 AND c IN (KEYS) ORDER BY c DESC"},
	{14, coldPlain.with("CREATE INDEX ON @ (v)"), "SELECT c FROM @ WHERE v = 1"},
	{9, coldPlain.with("CREATE INDEX ON @ (v) USING 'global'"), "SELECT c FROM @ WHERE v = 1"},
	{14, coldView, "SELECT c FROM @_v WHERE v = 1"},
	{0, coldPlain, "INSERT INTO @ (p, v) VALUES (7, 2)"},
	{2, coldPlain, "UPDATE @ SET v = 2 WHERE p = 7 IF v = 1"},
	{0, coldPlain, "BEGIN BATCH UPDATE @ SET v = 2 WHERE p IN (KEYS) APPLY BATCH"},
	{2, coldCounter, "UPDATE @ SET n = n + 1 WHERE p = 0 AND c = 7 AND pad = PAD"},
	{10, coldCounter, "UPDATE @ SET n = n + 1 WHERE p = 0 AND c IN (KEYS) AND pad = PAD"},
	{10, coldPlain, "SQL: SELECT sum(c + v) FROM @ WHERE p IN (KEYS) => 2144"},
	{6, coldPlain, "SQL: SELECT sum(c) FROM generate_series(1, 30) AS i JOIN @ ON p = i => 465"},
	{10, coldPlain, "SQL: UPDATE @ SET v = v + 1 WHERE p IN (KEYS)"},
	{10, coldPlain, "BEGIN; DELETE FROM @ WHERE p IN (KEYS)"},
	{10, coldSQL, "SQL: SELECT sum(c + v) FROM @ WHERE p IN (KEYS) => 2144"},
	{10, coldSQL, "BEGIN; SELECT v FROM @ WHERE p IN (KEYS) FOR UPDATE"},
	{10, coldSQL, "BEGIN; UPDATE @ SET v = v + 1 WHERE p IN (KEYS)"},
	{10, coldSQL, "BEGIN; DELETE FROM @ WHERE p IN (KEYS)"},
	{4, coldSQL, "BEGIN; INSERT INTO @ (p) SELECT generate_series(101, 164)"},
	{16, coldSQL, "BEGIN; INSERT INTO @ (p) SELECT generate_series(101, 356)"},
	// Rows are changed in lanes by the hash of their key, and the longest lane has four of these keys.
	{4, coldSQL, "BEGIN; INSERT INTO @ (p) SELECT generate_series(1, 64) ON CONFLICT (p) DO UPDATE SET v = 2"},
	{9, coldSQL, "BEGIN{ UPDATE @ SET v = 2 WHERE p IN (KEYS); }COMMIT"},
	{14, coldUnique, "SQL: SELECT sum(p + v) FROM @ WHERE c IN (KEYS) => 2144"},
	{12, coldUnique, "BEGIN; INSERT INTO @ (p) SELECT generate_series(1, 64) ON CONFLICT (p) DO UPDATE SET v = 2"},
	{12, coldUnique, "BEGIN; INSERT INTO @ (p, c) SELECT -i, i FROM generate_series(1, 64) AS i " +
		"ON CONFLICT (c) DO UPDATE SET v = 2"},
	{12, coldParent, "BEGIN; INSERT INTO @_c SELECT i, i FROM generate_series(1, 64) AS i"},
	{12, coldParent, "BEGIN; INSERT INTO @_c SELECT i, i FROM generate_series(1, 64) AS i ON CONFLICT (id) DO NOTHING"},
	{12, coldParent.with("SQL: INSERT INTO @_c (id) SELECT generate_series(1, 64)"), "BEGIN; UPDATE @_c SET p = id WHERE id > 0"},
}

// syncWaits counts syncs of the commit log.
var syncWaits = []diskCase{
	{0, coldPlain, "SELECT v FROM @ WHERE p = 7"},
	{1, coldPlain, "INSERT INTO @ (p, v) VALUES (7, 2)"},
	{1, coldPlain, "UPDATE @ SET v = 2 WHERE p = 7 IF EXISTS"},
	{3, coldPlain, "BEGIN BATCH UPDATE @ SET v = 2 WHERE p IN (KEYS) APPLY BATCH"},
	{1, coldCounter, "UPDATE @ SET n = n + 1 WHERE p = 0 AND c = 7 AND pad = PAD"},
	{4, coldPlain, "SQL: UPDATE @ SET v = v + 1 WHERE p IN (KEYS)"},
	{3, coldSQL, "BEGIN; UPDATE @ SET v = v + 1 WHERE p IN (KEYS)"},
}

// play runs a script on the table with a number.
func (c coldTable) play(s story, number int, script string) {
	s.t.Helper()
	script = strings.NewReplacer("@", fmt.Sprint(c.keyspace, ".cold", number), "KEYS", listOf64("%d"),
		"PAD", "'"+strings.Repeat("x", 8200)+"'").Replace(script)
	if statement, ok := strings.CutPrefix(script, "BEGIN; "); ok {
		s.commit(0, "read committed", statement)
		return
	}
	s.play(script)
}

func listOf64(format string) string {
	list := make([]string, 64)
	for i := range list {
		list[i] = fmt.Sprintf(format, i+1)
	}
	return strings.Join(list, ", ")
}

// tellOfColdDisks runs fill, moves all rows to SSTables, and restarts the node on a slow device.
func tellOfColdDisks(t *testing.T, fill func(topologyStory), events func(topologyStory, *disk.Device)) {
	tellTopology(t, "a", 0, "'a': 1", func(s topologyStory) {
		device := &disk.Device{Only: func(name string) bool {
			return slices.Contains([]string{".sst", ".blob", ".log"}, path.Ext(name))
		}}
		restart := func() {
			for _, m := range s.machines {
				s.succeed(m.off())
				m.disk.device = device
				s.settings[m.i] = func(c *config.Config) {
					withoutRepair(c)
					c.DynamoDBPort, c.HTTPPort, c.CacheSize = dynamoDBPort, 8181, 256<<20
				}
			}
			s.allOn()
		}
		restart()
		fill(s)
		time.Sleep(10 * time.Second)
		for _, m := range s.machines {
			s.mustPost(m.i, "/v1/flush")
			s.mustPost(m.i, "/v1/compact")
		}
		restart()
		time.Sleep(5 * time.Second)
		events(s, device)
	})
}

// waitsOf returns how many of a queue's operations follow each other in a request.
func waitsOf(q *disk.Queue, request func()) int {
	time.Sleep(23 * diskWait)
	q.Take()
	q.Delay(diskWait)
	defer q.Delay(0)
	begun := time.Now()
	request()
	return int(time.Since(begun) / diskWait)
}

func TestSequentialDiskWaits(t *testing.T) {
	testscale.Require(t, testscale.CI)
	fill := func(s topologyStory) {
		s.play("CREATE SCHEMA pg")
		for i, c := range readWaits {
			c.table.play(s.story, i, c.table.create+"\n"+c.table.fill)
		}
	}
	tellOfColdDisks(t, fill, func(s topologyStory, device *disk.Device) {
		measure := func(q *disk.Queue, table int, c diskCase) int {
			return waitsOf(q, func() { c.table.play(s.story, table, c.statement) })
		}
		check := func(kind string, waits int, c diskCase) {
			report := s.t.Logf
			if waits > c.most {
				report = s.t.Errorf
			}
			report("%d sequential %s of at most %d: %s", waits, kind, c.most, c.statement)
		}
		for i, c := range readWaits {
			s.must(consistency.All, fmt.Sprintf("SELECT p FROM %s.cold%d WHERE p = 0 LIMIT 1", c.table.keyspace, i))
			if c.table == coldSQL { // The first lock opens an SSTable of system entries.
				c.table.play(s.story, i, "BEGIN; SELECT v FROM @ WHERE p = 0 FOR UPDATE")
			}
			check("reads", measure(&device.Reads, i, c), c)
		}
		// A write that fills the memtable syncs under a mutex, and a job that waits for it would stop virtual time.
		s.mustPost(1, "/v1/flush")
		for _, c := range syncWaits {
			i := slices.IndexFunc(readWaits, func(other diskCase) bool { return other.table == c.table })
			// A periodic job's sync may come before one of the two runs.
			check("syncs", min(measure(&device.Syncs, i, c), measure(&device.Syncs, i, c)), c)
		}
	})
}

func TestDiskWaitsOfBatchGetItem(t *testing.T) {
	tellOfColdDisks(t, func(s topologyStory) {
		s.mustDynamoDB(1, "CreateTable", `{"TableName":"items","BillingMode":"PAY_PER_REQUEST",
			"KeySchema":[{"AttributeName":"id","KeyType":"HASH"}],
			"AttributeDefinitions":[{"AttributeName":"id","AttributeType":"N"}]}`)
		for i := range 65 {
			s.mustDynamoDB(1, "PutItem", fmt.Sprintf(`{"TableName":"items","Item":{"id":{"N":"%d"},"v":{"S":"%8200d"}}}`, i, i))
		}
	}, func(s topologyStory, device *disk.Device) {
		get := func(keys string) { s.mustDynamoDB(1, "BatchGetItem", `{"RequestItems":{"items":{"Keys":[`+keys+`]}}}`) }
		get(`{"id":{"N":"0"}}`)
		if waits := waitsOf(&device.Reads, func() { get(listOf64(`{"id":{"N":"%d"}}`)) }); waits != 3 {
			s.t.Errorf("64 items take %d waits, want 3", waits)
		}
	})
}

func TestDiskWaitsAreNotShared(t *testing.T) {
	tellOfColdDisks(t, func(s topologyStory) {
		coldPlain.play(s.story, 0, coldPlain.create+"\n"+coldPlain.fill)
	}, func(s topologyStory, device *disk.Device) {
		read := func(p int) { coldPlain.play(s.story, 0, fmt.Sprintf("SELECT c FROM @ WHERE p = %d => %[1]d", p)) }
		read(0)
		waits := waitsOf(&device.Reads, func() {
			var all sync.WaitGroup
			for p := range 64 {
				all.Go(func() { read(p + 1) })
			}
			all.Wait()
		})
		if waits != 1 {
			s.t.Errorf("64 concurrent point reads take %d waits, want 1", waits)
		}
	})
}

// The network's delay makes the coordinator read the partitions of an IN in waves.
func TestWavesKeepOrderLimitsAndPages(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.net.SetFaults(simnet.Faults{MinDelay: time.Millisecond, MaxDelay: 3 * time.Millisecond})
		s.play("SQL: INSERT INTO check.t (p, c, v) SELECT p, c, (p + c) % 2 " +
			"FROM generate_series(1, 64) AS p, generate_series(1, 4) AS c WHERE c <= p % 5")
		for _, query := range []string{
			"SELECT p, c, v FROM check.t WHERE p IN (%v) %s",
			"SELECT p, c, v FROM check.t WHERE p IN (%v) PER PARTITION LIMIT 2 %s",
			"SELECT p, c FROM check.t WHERE p IN (%v) AND v = 1 %s ALLOW FILTERING",
			"SELECT DISTINCT p FROM check.t WHERE p IN (%v) %s",
			"SELECT p, count(*) FROM check.t WHERE p IN (%v) GROUP BY p %s",
		} {
			var want []string
			for p := range 64 {
				want = append(want, s.must(consistency.Quorum, fmt.Sprintf(query, p+1, ""))...)
			}
			for _, size := range []int{3, 17, 1000} {
				s.wantPaged(fmt.Sprintf(query, listOf64("%d"), ""), size, want)
				s.wantPaged(fmt.Sprintf(query, listOf64("%d"), "LIMIT 23"), size, want[:23])
			}
		}
	})
}

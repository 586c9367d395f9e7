package integration

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

// setFor changes a limit until the test ends. The test must not be parallel.
func setFor(t *testing.T, limit *int, value int) {
	before := *limit
	*limit = value
	t.Cleanup(func() { *limit = before })
}

// A transaction loads a row, another client changes it, and the transaction saves it. Whatever else the transaction has
// done, and on whichever side of a limit, that fails exactly if it would overwrite the other client's change.
func TestNoLimitLosesAnUpdate(t *testing.T) {
	many := testscale.Count(1100, 6000, 6000) // beyond the 1,024 reads of a round
	load := "SELECT a FROM t WHERE p = 0 AND c = 0"
	insert := fmt.Sprintf("INSERT INTO t SELECT g, 0, 0, 0 FROM generate_series(100, %d) g", 100+many)
	var others []string
	for p := range 4200 { // beyond the 4,096 keys that are read one by one
		others = append(others, fmt.Sprint(100+p))
	}
	some, all := strings.Join(others[:min(many, 4000)], ", "), strings.Join(others, ", ")
	first200 := strings.Join(others[:200], ", ")
	lookUp := "SELECT a FROM t WHERE c = 0 AND p IN (" + some + ")"
	e := startShop(t).Nodes[0].Engine()
	for _, limit := range []struct {
		name  string
		limit *int
		value int
	}{
		{"no limit", new(int), 0}, {"large", &transaction.MaxRoundPartitions, 4},
		{"owned", &transaction.MaxSharedRows, 0}, {"few reads", &transaction.MaxReadBytes, 2000},
	} {
		for _, c := range []struct{ name, before, after string }{
			{"alone", load, "SELECT 1"},
			{"after inserts", insert + ";" + load, "SELECT 1"},
			{"before inserts", load, insert},
			{"after lookups", lookUp + ";" + load, "SELECT 1"},
			{"before lookups", load, lookUp},
			{"in a long list", "SELECT a FROM t WHERE c = 0 AND p IN (" + some + ", 0)", "SELECT 1"},
			{"in a list that is scanned for", "SELECT a FROM t WHERE c = 0 AND p IN (" + all + ", 0)", "SELECT 1"},
			{"in a list of a partition's rows", "SELECT a FROM t WHERE p = 0 AND c IN (-1, 0, 1) ORDER BY c DESC", "SELECT 1"},
			{"in a long list of a partition's rows", "SELECT a FROM t WHERE p = 0 AND c IN (" + all + ", 0)", "SELECT 1"},
			{"in a list of pairs", "SELECT a FROM t WHERE (p, c) IN ((0, 0), (1, 1))", "SELECT 1"},
			{"in a long list of pairs", "SELECT a FROM t WHERE (p, c) IN ((" + strings.Join(others[:300], ", 1), (") + ", 1), (0, 0))", "SELECT 1"},
			{"in a list beyond what is remembered", "SELECT a FROM t WHERE p IN (" + first200 + ", 0) AND c IN (" + first200 + ", 0)", "SELECT 1"},
			{"by OR", "SELECT a FROM t WHERE c = 0 AND (p = 0 OR p = 99999999999)", "SELECT 1"},
			{"before another column is written", load, "UPDATE t SET b = b + 1 WHERE p = 0 AND c = 0"},
			{"around a lock that is rolled back", load + "; SAVEPOINT s;" + load + " FOR UPDATE; ROLLBACK TO s", "SELECT 1"},
			{"before its neighbours", load, "SELECT a FROM t WHERE p = 0 AND c IN (1, 2)"},
			{"before a rollback", load + "; SAVEPOINT s; UPDATE t SET a = 5 WHERE p = 0 AND c = 0; ROLLBACK TO s", "SELECT 1"},
		} {
			t.Run(limit.name+"/"+c.name, func(t *testing.T) {
				if limit.name == "owned" {
					if c.name == "after inserts" {
						return // The other client would wait.
					}
					shrinkRounds(t)
				}
				if limit.name != "no limit" && strings.HasPrefix(c.name, "in a l") {
					testscale.Require(t, testscale.CI)
				}
				setFor(t, limit.limit, limit.value)
				job, other := connect(t, e, "shop"), connect(t, e, "shop")
				other.must(`DROP TABLE IF EXISTS t; CREATE TABLE t (p int, c int, a int, b int, PRIMARY KEY (p, c));
					INSERT INTO t VALUES (0, 0, 0, 0)`)
				job.must("BEGIN;" + c.before)
				other.must("UPDATE t SET a = 100 WHERE p = 0 AND c = 0")
				job.must(c.after + "; SAVEPOINT saving; UPDATE t SET b = 1 WHERE p = 0 AND c = 0")
				job.want("UPDATE t SET a = 1 WHERE p = 0 AND c = 0", "40001")
				job.must("ROLLBACK TO saving; SELECT a FROM t WHERE p = 0 AND c = 0 FOR UPDATE")
				job.must("UPDATE t SET a = 101 WHERE p = 0 AND c = 0; COMMIT")
				other.want("SELECT a::text FROM t WHERE p = 0 AND c = 0", "101")
			})
		}
	}
}

// Whichever way a query finds the keys that it lists, only their rows are guarded, and only until they are read again.
func TestARowThatWasNotLoadedIsSaved(t *testing.T) {
	e := startShop(t).Nodes[0].Engine()
	job, other := connect(t, e, "shop"), connect(t, e, "shop")
	other.must(`CREATE TABLE t (p int, c int, a int, b int, PRIMARY KEY (p, c)); INSERT INTO t SELECT 0, generate_series(1, 4), 0, 0`)
	job.readsAtMost(2, "SELECT a FROM t WHERE p = 0 AND c IN (1, 3)")
	absent := job.must("SELECT string_agg((-g)::text, ', ') FROM generate_series(1, 4200) g")
	for _, where := range []string{
		"p = 0 AND c IN (1, 3, 4)", "(p, c) IN ((0, 1), (0, 3), (0, 4), (1, 2))", "p = 0 AND (c = 1 OR c = 3 OR c = 4)",
		"p IN (0, 99999999999) AND c IN (1, 3, 4)", "p = 0 AND c IN (1, 3, 4, " + absent + ")",
	} {
		load := "SELECT a FROM t WHERE " + where
		job.must("BEGIN;" + load)
		other.must("UPDATE t SET a = a + 1 WHERE p = 0 AND c > 1")
		job.must("UPDATE t SET a = 2 WHERE p = 0 AND c IN (1, 2)")
		job.must("UPDATE t SET b = b + 1 WHERE p = 0 AND c = 4; SELECT a FROM t WHERE p = 0 AND c = 4")
		job.must("UPDATE t SET a = 2 WHERE p = 0 AND c = 4; SAVEPOINT s")
		job.want("UPDATE t SET a = 2 WHERE p = 0 AND c = 3", "40001")
		job.must("ROLLBACK TO s;" + load + "; UPDATE t SET a = 2 WHERE p = 0 AND c = 3; ROLLBACK")
	}
}

// CQL takes no locks. If it deletes a locked row, the holder's COMMIT fails, however many rows the holder has locked.
func TestNoLimitHidesTheChangeOfALockedRow(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const rows = 1100 // beyond the 1,024 partitions, or rows of a partition, that the round of COMMIT validates
	e := startTwoClients(t).engine
	for _, c := range []struct {
		name, key, mode      string
		lockedRows, logBytes int
	}{
		{"partitions", "g, 0", "UPDATE", transaction.MaxLockedRows, transaction.MaxReadBytes},
		{"shared partitions", "g, 0", "SHARE", transaction.MaxLockedRows, transaction.MaxReadBytes},
		{"keys of partitions", "g, 0", "KEY SHARE", transaction.MaxLockedRows, transaction.MaxReadBytes},
		{"keys of one partition", "0, g", "KEY SHARE", transaction.MaxLockedRows, transaction.MaxReadBytes},
		{"table lock", "g, 0", "UPDATE", 10, transaction.MaxReadBytes},
		{"table lock without memory", "g, 0", "UPDATE", 10, 1000},
	} {
		t.Run(c.name, func(t *testing.T) {
			setFor(t, &transaction.MaxLockedRows, c.lockedRows)
			setFor(t, &transaction.MaxReadBytes, c.logBytes)
			job := twoClients{client: connect(t, e, "d"), engine: e}
			job.must("DROP TABLE IF EXISTS t; CREATE TABLE t (p int, c int, a int, PRIMARY KEY (p, c))")
			job.must(fmt.Sprintf("INSERT INTO t SELECT %s, 0 FROM generate_series(1, %d) g", c.key, rows))
			lock := "SELECT a FROM t ORDER BY p + c FOR " + c.mode
			isRow := func(number int) string {
				p, c, _ := strings.Cut(strings.Replace(c.key, "g", fmt.Sprint(number), 1), ", ")
				return " WHERE p = " + p + " AND c = " + c
			}

			job.must("BEGIN;" + lock + "; UPDATE t SET a = 1" + isRow(rows))
			job.want("COMMIT", "COMMIT")

			job.must("BEGIN; SAVEPOINT s;" + lock + "; ROLLBACK TO s")
			job.cql("DELETE FROM t"+isRow(rows), "ok")
			job.want("COMMIT", "COMMIT")

			job.must("BEGIN;" + lock)
			job.cql("DELETE FROM t"+isRow(rows-1), "ok")
			job.want("COMMIT", "40001")
		})
	}
}

// The read set has room for three reads, and the whole table stands for the others.
func TestAFullReadSetAllowsNoWriteSkew(t *testing.T) {
	setFor(t, &transaction.MaxReadBytes, 700)
	e := startShop(t).Nodes[0].Engine()
	job, other := connect(t, e, "shop"), connect(t, e, "shop")
	other.must(`CREATE TABLE t (k int PRIMARY KEY, a int); CREATE TABLE totals (k int PRIMARY KEY, a int);
		INSERT INTO t SELECT g, 0 FROM generate_series(1, 9) g`)
	for _, c := range []struct {
		read, changed int
		want          string
	}{{2, 9, "COMMIT"}, {6, 0, "COMMIT"}, {6, 1, "40001"}, {6, 6, "40001"}, {6, 9, "40001"}} {
		job.must("BEGIN ISOLATION LEVEL SERIALIZABLE; SAVEPOINT s")
		for k := range c.read {
			job.must(fmt.Sprintf("SELECT a FROM t WHERE k = %d", k+1))
		}
		other.must(fmt.Sprintf("UPDATE t SET a = a + 1 WHERE k = %d", c.changed))
		job.must("ROLLBACK TO s; INSERT INTO totals VALUES (1, 0) ON CONFLICT (k) DO UPDATE SET a = totals.a + 1")
		job.want("COMMIT", c.want)
	}
}

func TestRepeatableReadDeletesNoRangeThatHasChanged(t *testing.T) {
	e := startShop(t).Nodes[0].Engine()
	for _, first := range []string{"SELECT 1", "INSERT INTO t SELECT generate_series(10, 20), 0, 0"} { // small, and owning the table
		shrinkRounds(t)
		setFor(t, &transaction.MaxSharedRows, 0)
		job, other := connect(t, e, "shop"), connect(t, e, "shop")
		other.must(`DROP TABLE IF EXISTS t; CREATE TABLE t (p int, c int, a int, PRIMARY KEY (p, c));
			INSERT INTO t VALUES (1, 1, 0), (1, 2, 0), (2, 1, 0)`)
		job.must("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM t")
		other.must("UPDATE t SET a = 1 WHERE p = 1 AND c = 2")
		job.must(first + "; DELETE FROM t WHERE p = 2; DELETE FROM t WHERE p = 1 AND c < 2")
		job.want("DELETE FROM t WHERE p = 1", "40001")
		job.must("ROLLBACK")
	}
}

// A list's elements are numbered in two bytes, over all lists of a row and all statements of a round.
func TestLongListsKeepTheirElementsInOrder(t *testing.T) {
	const n = 1<<16 + 100
	c := startTwoClients(t)
	list := func(from int) []byte {
		value := types.AppendCount(nil, n)
		for i := range n {
			value = types.AppendElement(value, types.AppendInt32(nil, int32(from+i)))
		}
		return value
	}
	c.cql("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", ".*")
	c.cql("CREATE TABLE ks.t (k int PRIMARY KEY, l list<int>, m list<int>)", "ok")
	c.cql("INSERT INTO ks.t (k, l, m) VALUES (1, ?, ?)", "ok", list(n), list(0))
	c.cql("UPDATE ks.t SET l = ? + l WHERE k = 1", "ok", list(0))
	c.cql("UPDATE ks.t SET m = m + ? WHERE k = 1", "ok", list(n))
	numbers := make([]string, 2*n)
	for i := range numbers {
		numbers[i] = fmt.Sprint(i)
	}
	for _, column := range []string{"l", "m"} {
		params := &query.Params{Level: c.Level(), Timestamp: query.NoTimestamp}
		res, err := c.engine.Query(t.Context(), &query.Session{}, "SELECT "+column+" FROM ks.t WHERE k = 1", params)
		if err != nil {
			t.Fatal(err)
		}
		if got := string(res.Columns[0].Type.AppendText(nil, res.Rows[4:])); got != "["+strings.Join(numbers, ", ")+"]" {
			t.Errorf("%s has %d elements, want %d in order: %.60s", column, types.Count(res.Rows[4:]), 2*n, got)
		}
	}
}

// The coarser check beyond the limit refuses no transaction that has its table to itself.
func TestManyRowsAreLoadedAndSaved(t *testing.T) {
	setFor(t, &transaction.MaxReadBytes, 2000)
	c := connect(t, startShop(t).Nodes[0].Engine(), "shop")
	c.must("CREATE TABLE t (k int PRIMARY KEY, a int); INSERT INTO t SELECT g, 0 FROM generate_series(1, 30) g; BEGIN")
	for _, step := range []string{"SELECT a FROM t WHERE k = %d", "UPDATE t SET a = 1 WHERE k = %d", "UPDATE t SET a = 2 WHERE k = %d"} {
		for k := range 31 {
			c.must(fmt.Sprintf(step, k))
		}
	}
	c.want("COMMIT", "COMMIT")
	c.want("SELECT sum(a)::text FROM t", "60")
}

// The transaction that a write has waited for leaves timestamps that are newer than the write's beginning.
func TestRowsInAnyOrderAreWrittenAfterAWait(t *testing.T) {
	e := startShop(t).Nodes[0].Engine()
	first, second, watcher := connect(t, e, "shop"), connect(t, e, "shop"), connect(t, e, "shop")
	first.must(`CREATE TABLE tags (post int, tag int, PRIMARY KEY (post, tag)); INSERT INTO tags VALUES (1, 2);
		CREATE TABLE posts (id int PRIMARY KEY); INSERT INTO posts VALUES (1);
		CREATE TABLE comments (id int PRIMARY KEY, post int REFERENCES posts)`)
	for _, c := range [][3]string{
		{"DELETE FROM tags WHERE post = 1 AND tag = 2", "INSERT INTO tags VALUES (1, 9), (1, 2)", "INSERT"},
		{"DELETE FROM posts WHERE id = 1", "INSERT INTO comments SELECT g, 1 FROM generate_series(1, 10) g", "23503"},
	} {
		first.must("BEGIN;" + c[0])
		var committer sync.WaitGroup
		committer.Go(func() {
			for tick := time.Tick(time.Millisecond); watcher.must("SELECT count(*)::text FROM system_views.lock_waits") == "0"; {
				<-tick
			}
			first.must("COMMIT")
		})
		second.want(c[1], c[2])
		committer.Wait()
	}
}

func TestACursorLocksOnlyTheRowsThatItHasReturned(t *testing.T) {
	c := open(t)
	other := another(t, c)
	play(t, c, "CREATE SCHEMA s; CREATE TABLE s.jobs (id int PRIMARY KEY); INSERT INTO s.jobs SELECT generate_series(1, 9)", "")
	const free = "SELECT count(*) FROM (SELECT id FROM s.jobs FOR UPDATE SKIP LOCKED) AS free"
	for _, query := range []string{
		"SELECT id FROM s.jobs FOR UPDATE", "SELECT id + 1 FROM s.jobs ORDER BY id LIMIT 8 FOR SHARE",
		"SELECT id FROM s.jobs WHERE random() < 2 ORDER BY id DESC FOR UPDATE SKIP LOCKED",
	} {
		play(t, c, "BEGIN; DECLARE next CURSOR FOR "+query, "")
		for _, step := range [][3]string{{"1", "1", "8"}, {"3", "3", "5"}, {"0", "1", "5"}, {"4", "4", "1"}} {
			play(t, c, "MOVE "+step[0]+" FROM next", "MOVE "+step[1])
			play(t, other, free, step[2])
		}
		play(t, c, "ROLLBACK", "")
	}
}

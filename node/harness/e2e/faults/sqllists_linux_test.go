package faults

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// listTransaction has read some lists, and appended its number to others.
type listTransaction struct {
	number  int
	reads   []listRead
	appends []int // keys
	failed  bool  // for certain
	unknown bool
}

type listRead struct {
	key  int
	list []int
}

// listAnomaly judges a history by the method of Elle. final has each list in the end, which is the order of its writes.
//
// READ COMMITTED forbids cycles of write-write and write-read dependencies, and SERIALIZABLE also those with read-write
// ones. Snapshot isolation forbids the cycles in which no two read-write dependencies are adjacent. So there a
// transaction is two nodes, its snapshot and its commit.
func listAnomaly(level pgx.TxIsoLevel, history []*listTransaction, final map[int][]int) error {
	edges := map[int][]int{}
	commit, snapshot := func(n int) int { return 2 * n }, func(n int) int { return 2 * n }
	if level == pgx.RepeatableRead {
		snapshot = func(n int) int { return 2*n + 1 }
	}
	depend := func(from, to int) {
		if from != to {
			edges[from] = append(edges[from], to)
		}
	}
	for _, list := range final {
		for i := 1; i < len(list); i++ {
			depend(commit(list[i-1]), snapshot(list[i]))
		}
	}
	for _, x := range history {
		kept, err := x.keptIn(final)
		if err != nil {
			return err
		}
		if !kept {
			continue
		}
		depend(snapshot(x.number), commit(x.number))
		for _, r := range x.reads {
			all, seen := final[r.key], len(r.list)
			if seen > len(all) || !slices.Equal(r.list, all[:seen]) {
				return fmt.Errorf("transaction %d has read list %d as %v, which ends as %v", x.number, r.key, r.list, all)
			}
			if seen > 0 {
				depend(commit(all[seen-1]), snapshot(x.number))
			}
			if seen < len(all) && level != pgx.ReadCommitted {
				depend(snapshot(x.number), commit(all[seen]))
			}
		}
	}
	return findCycle(edges)
}

// keptIn reports whether the transaction has committed, and fails unless all its appends or none agree with that.
func (x *listTransaction) keptIn(final map[int][]int) (bool, error) {
	found := 0
	for _, key := range x.appends {
		for _, number := range final[key] {
			if number == x.number {
				found++
			}
		}
	}
	if all := found == len(x.appends); x.failed && found > 0 || !x.failed && !all && (!x.unknown || found > 0) {
		return false, fmt.Errorf("the lists have %d appends of %+v", found, *x)
	}
	return !x.failed && (!x.unknown || found > 0), nil
}

func findCycle(edges map[int][]int) error {
	const open, closed = 1, 2
	state := map[int]int{}
	var visit func(path []int) error
	visit = func(path []int) error {
		at := path[len(path)-1]
		if state[at] == open {
			return fmt.Errorf("these depend on each other (twice the transaction's number): %v", path[slices.Index(path, at):])
		}
		if state[at] == closed {
			return nil
		}
		state[at] = open
		for _, next := range edges[at] {
			if err := visit(append(path, next)); err != nil {
				return err
			}
		}
		state[at] = closed
		return nil
	}
	for from := range edges {
		if err := visit([]int{from}); err != nil {
			return err
		}
	}
	return nil
}

func TestListAnomaliesAreFound(t *testing.T) {
	skew := []*listTransaction{{number: 1, reads: []listRead{{key: 2}}, appends: []int{1}}, {number: 2, reads: []listRead{{key: 1}}, appends: []int{2}}}
	half := []*listTransaction{{number: 1, appends: []int{1, 2}}, {number: 2, reads: []listRead{{1, []int{1}}, {key: 2}}}}
	circle := []*listTransaction{{number: 1, appends: []int{1, 2}}, {number: 2, appends: []int{1, 2}}}
	for i, level := range []pgx.TxIsoLevel{pgx.ReadCommitted, pgx.RepeatableRead, pgx.Serializable} {
		for name, c := range map[string]struct {
			history []*listTransaction
			final   map[int][]int
			from    int // the first level that forbids it
		}{
			"write skew": {skew, map[int][]int{1: {1}, 2: {2}}, 2}, "read skew": {half, map[int][]int{1: {1}, 2: {1}}, 1},
			"write cycle": {circle, map[int][]int{1: {1, 2}, 2: {2, 1}}, 0}, "lost append": {half[:1], map[int][]int{1: {1}}, 0},
		} {
			if err := listAnomaly(level, c.history, c.final); (err != nil) != (i >= c.from) {
				t.Errorf("%s under %s: %v", name, level, err)
			}
		}
	}
}

// listClients run transactions at one level on a table of their own.
type listClients struct {
	t         *testing.T
	level     pgx.TxIsoLevel
	table     string
	committed *atomic.Int64
	numbers   atomic.Int64

	mu      sync.Mutex
	history []*listTransaction
}

func parseList(text string) (list []int) {
	for field := range strings.FieldsSeq(text) {
		n, _ := strconv.Atoi(field) // 0 is no transaction's number
		list = append(list, n)
	}
	return list
}

// step reads and appends to a few of the newest lists. It reads none that it has written.
func (l *listClients) step(conn *pgx.Conn, random *rand.Rand) error {
	ctx, x := l.t.Context(), &listTransaction{number: int(l.numbers.Add(1)), failed: true}
	clear(conn.PgConn().CustomData())
	err := pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{IsoLevel: l.level}, func(tx pgx.Tx) error {
		for _, offset := range slices.Sorted(slices.Values(random.Perm(12)[:1+random.IntN(4)])) {
			key, text := x.number/20+offset, ""
			if random.IntN(3) > 0 {
				by := []string{"k", "k + 0"}[random.IntN(8)/7] // by key, or by a scan
				err := tx.QueryRow(ctx, "SELECT coalesce(max(v), '') FROM "+l.table+" WHERE "+by+" = $1", key).Scan(&text)
				if x.reads = append(x.reads, listRead{key, parseList(text)}); err != nil {
					return err
				}
			}
			if random.IntN(2) == 0 {
				x.appends = append(x.appends, key)
				upsert := "INSERT INTO " + l.table + " AS t VALUES ($1, $2) ON CONFLICT (k) DO UPDATE SET v = t.v || excluded.v"
				if _, err := tx.Exec(ctx, upsert, key, fmt.Sprint(" ", x.number)); err != nil {
					return err
				}
			}
		}
		if conn.PgConn().CustomData()["warned"] != nil {
			return errNoSnapshot
		}
		x.failed = false
		return nil
	})
	if e, answered := errors.AsType[*pgconn.PgError](err); err == nil {
		l.committed.Add(1)
	} else if !x.failed {
		x.failed = answered && e.Severity == "ERROR" && e.Code != "40003"
		x.unknown = !x.failed
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.history = append(l.history, x)
	return err
}

// TestSQLIsolationUnderFaults: histories of appends to lists have no anomaly that their isolation level forbids.
func TestSQLIsolationUnderFaults(t *testing.T) {
	testscale.Require(t, testscale.CI)
	if !isolated(t) {
		return
	}
	var committed atomic.Int64
	var all []*listClients
	var tables []string
	for i, level := range []pgx.TxIsoLevel{pgx.ReadCommitted, pgx.RepeatableRead, pgx.Serializable} {
		all = append(all, &listClients{t: t, level: level, table: fmt.Sprint("lists", i), committed: &committed})
		tables = append(tables, "CREATE TABLE "+all[i].table+" (k int PRIMARY KEY, v text)")
	}
	began, s := begins(), newSQLClients(t, tables...)
	for _, l := range all {
		s.start(byTier(3, 5), l.step)
	}
	faults := s.until(&committed, byTier(300, count(3000, 60_000)))
	e2e.Eventually(t, func() string {
		return e2e.Not(e2e.Counter(t, s.c, "nodedb_transactions_open_votes") == 0, "no open vote")
	})
	for _, l := range all {
		final, key, text := map[int][]int{}, 0, ""
		rows, _ := s.mustConnect(0).Query(t.Context(), "SELECT k, v FROM "+l.table) // ForEachRow returns the error
		_, err := pgx.ForEachRow(rows, []any{&key, &text}, func() error {
			final[key] = parseList(text)
			return nil
		})
		if err = errors.Join(err, listAnomaly(l.level, l.history, final)); err != nil {
			t.Errorf("%s: %v", l.level, err)
		}
	}
	report(t, 38, began, "%d transactions at three levels, %d faults; errors by SQLSTATE: %v", committed.Load(), faults, s.errors)
}

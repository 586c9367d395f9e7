package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const sqlPort = "15437"

// sqlClients are PostgreSQL clients of three nodes with the schema app.
type sqlClients struct {
	t       *testing.T
	c       *localcluster.Cluster
	hosts   []string
	ctx     context.Context // ends when they are to stop
	stop    context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	errors map[string]int // by SQLSTATE
}

func newSQLClients(t *testing.T, setup ...string) *sqlClients {
	s := &sqlClients{t: t, c: e2e.NewCluster(t, 3, map[string]string{"postgres-port": sqlPort}), errors: map[string]int{}}
	e2e.Start(t, s.c, s.c.Nodes...)
	for _, n := range s.c.Nodes {
		s.hosts = append(s.hosts, n.IP)
	}
	s.ctx, s.stop = context.WithCancel(t.Context())
	t.Cleanup(s.finish)
	conn := s.mustConnect(0)
	for _, text := range append([]string{"CREATE SCHEMA app"}, setup...) {
		if _, err := conn.Exec(t.Context(), text); err != nil {
			t.Fatal(text, err)
		}
	}
	return s
}

func (s *sqlClients) connect(node int) (*pgx.Conn, error) {
	config, err := pgx.ParseConfig(fmt.Sprintf("host=%s port=%s dbname=app user=app connect_timeout=2", s.hosts[node], sqlPort))
	if err != nil {
		return nil, err
	}
	config.OnNotice = func(c *pgconn.PgConn, _ *pgconn.Notice) { c.CustomData()["warned"] = true }
	return pgx.ConnectConfig(s.t.Context(), config)
}

func (s *sqlClients) mustConnect(node int) *pgx.Conn {
	conn, err := s.connect(node)
	if err != nil {
		s.t.Fatal(err)
	}
	return conn
}

// start has some clients repeat a step, each on one node after another. It counts their errors.
func (s *sqlClients) start(clients int, step func(*pgx.Conn, *rand.Rand) error) {
	for i := range clients {
		s.running.Go(func() {
			for random, node := rand.New(rand.NewPCG(rand.Uint64(), 1)), i; s.ctx.Err() == nil; node++ {
				conn, err := s.connect(node % len(s.hosts))
				for steps := 0; err == nil && steps < 2000 && s.ctx.Err() == nil; steps++ {
					if err = step(conn, random); err != nil && s.note(err) != "" {
						err = nil
					}
				}
				if conn != nil {
					_ = conn.Close(s.t.Context()) // its node may be gone
				}
			}
		})
	}
}

// note returns the SQLSTATE of an error, or "" if the connection has failed.
func (s *sqlClients) note(err error) (state string) {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Severity == "ERROR" {
		state = e.Code
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.errors[state]++
	return state
}

func (s *sqlClients) finish() {
	s.stop()
	s.running.Wait()
}

// disturb makes the next fault of a cycle: a kill, a pause, a partition, and a node that joins and leaves.
func (s *sqlClients) disturb(turn int) {
	t, n := s.t, s.c.Nodes[turn%3]
	switch turn % 4 {
	case 0:
		e2e.Kill(t, n)
		e2e.Pass(2 * time.Second)
		e2e.Start(t, s.c, n)
	case 1:
		paused := n.Pause()
		e2e.Pass(time.Duration(1+turn%7) * time.Second)
		if err := errors.Join(paused, n.Resume()); err != nil {
			t.Fatal(err)
		}
	case 2:
		cut(t, s.c, between(3, turn%3)...)
		e2e.Pass(byTier(3*time.Second, 8*time.Second))
		heal(t, s.c)
	case 3:
		members := s.c.Nodes
		guest := s.c.Plan()
		e2e.Start(t, s.c, guest)
		if err := guest.PostJSON(e2e.Deadline(t, time.Minute), "/v1/ring/"+guest.Address+"/decommission", &api.Status{}); err != nil {
			t.Fatal(err)
		}
		select {
		case <-guest.Exited():
		case <-e2e.Deadline(t, 3*time.Minute).Done():
			t.Fatalf("the fourth node has not left: %s", e2e.ReadLog(t, guest))
		}
		s.c.Nodes = members
		if err := os.RemoveAll(guest.Dir); err != nil { // the next guest has the same name
			t.Fatal(err)
		}
	}
}

// until makes faults, at least one of each kind, until a counter has reached a number.
func (s *sqlClients) until(done *atomic.Int64, wanted int) (faults int) {
	for ; (int(done.Load()) < wanted || faults < 4) && !s.t.Failed(); faults++ {
		next := min(done.Load()+int64(min(faultEvery*2, wanted/5)), max(int64(wanted), done.Load()+100))
		s.disturb(faults)
		for stalled, last := time.Now(), done.Load(); done.Load() < next; e2e.Pass(50 * time.Millisecond) {
			if now := done.Load(); now > last {
				stalled, last = time.Now(), now
			} else if time.Since(stalled) > time.Minute {
				s.t.Fatalf("no transaction has committed for a minute, after fault %d", faults)
			}
		}
	}
	s.finish()
	return faults
}

// TestSQLTransfersUnderFaults: while clients transfer money, every query sees all of it. Only acknowledged transfers count: a
// million at the full scale.
func TestSQLTransfersUnderFaults(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	if !isolated(t) {
		return
	}
	const pairs = 1000
	began, s := begins(), newSQLClients(t, "CREATE TABLE accounts (id int PRIMARY KEY, n bigint)",
		fmt.Sprintf("INSERT INTO accounts SELECT i, 0 FROM generate_series(0, %d) AS i", 2*pairs-1))
	var transfers, queries atomic.Int64
	s.start(48, func(conn *pgx.Conn, random *rand.Rand) error { // within a pair, so that each pair has a sum too
		from, batch := random.IntN(2*pairs), &pgx.Batch{}
		for _, id := range []int{min(from, from^1), max(from, from^1)} {
			batch.Queue("UPDATE accounts SET n = n + $1 WHERE id = $2", map[bool]int{true: -7, false: 7}[id == from], id)
		}
		err := conn.SendBatch(t.Context(), batch).Close()
		if err == nil {
			transfers.Add(1)
		}
		return err
	})
	s.start(3, func(conn *pgx.Conn, random *rand.Rand) error {
		e2e.Pass(20 * time.Millisecond)
		query := sumsOfAccounts[random.IntN(len(sumsOfAccounts))]
		sum, err := sumOf(t.Context(), conn, query, 2*random.IntN(pairs))
		if err == nil && queries.Add(1) > 0 && sum != 0 {
			t.Errorf("%q: the sum is %d", query, sum)
		}
		return err
	})
	faults := s.until(&transfers, count(5000, 1_000_000))
	report(t, 37, began, "%d transfers, %d right sums, %d faults; errors by SQLSTATE: %v", transfers.Load(), queries.Load(), faults, s.errors)
}

// sumsOfAccounts are queries whose results add up to 0. Several are one REPEATABLE READ transaction. $1 is an even id.
var sumsOfAccounts = [][]string{
	{"SELECT sum(n) + 0 * $1::int FROM accounts"},
	{"SELECT count(*) + 0 * $1::int FROM accounts a JOIN accounts b ON b.id = a.id + 1 WHERE a.id % 2 = 0 AND a.n + b.n <> 0"},
	{"SELECT sum(n) FROM accounts WHERE id IN ($1, $1 + 1)"},
	{"SELECT sum(n) FROM accounts WHERE id <= $1", "SELECT sum(n) FROM accounts WHERE id > $1"},
	{"SELECT n FROM accounts WHERE id = $1", "SELECT n FROM accounts WHERE id = $1 + 1"},
}

var errNoSnapshot = &pgconn.PgError{Severity: "ERROR", Code: "warned"}

// sumOf returns errNoSnapshot if the node has warned that it has none.
func sumOf(ctx context.Context, conn *pgx.Conn, queries []string, id int) (sum int64, err error) {
	level := pgx.ReadCommitted
	if len(queries) > 1 {
		level = pgx.RepeatableRead
	}
	clear(conn.PgConn().CustomData())
	err = pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{IsoLevel: level}, func(tx pgx.Tx) error {
		for _, query := range queries {
			var part int64
			if err := tx.QueryRow(ctx, query, id).Scan(&part); err != nil {
				return err
			}
			sum += part
		}
		return nil
	})
	if err == nil && conn.PgConn().CustomData()["warned"] != nil {
		return 0, errNoSnapshot
	}
	return sum, err
}

// TestSkipLocked has eight workers take jobs from one table: 100,000 at the full scale. Each is taken once, without an error.
func TestSkipLocked(t *testing.T) {
	testscale.Require(t, testscale.CI)
	jobs := count(400, 100_000)
	began, s := begins(), newSQLClients(t, "CREATE TABLE jobs (id int PRIMARY KEY, taken int)",
		fmt.Sprintf("INSERT INTO jobs SELECT i, 0 FROM generate_series(1, %d) AS i", jobs))
	const take = "UPDATE jobs SET taken = taken + 1 WHERE id IN (SELECT id FROM jobs WHERE taken = 0 ORDER BY id LIMIT $1 FOR UPDATE SKIP LOCKED)"
	var taken atomic.Int64
	var workers sync.WaitGroup
	for i := range 8 {
		conn := s.mustConnect(i % 3)
		workers.Go(func() {
			for {
				tag, err := conn.Exec(t.Context(), take, 1+rand.IntN(count(2, 40)))
				if taken.Add(tag.RowsAffected()); err != nil {
					t.Error(err)
				}
				if tag.RowsAffected() == 0 {
					return
				}
			}
		})
	}
	workers.Wait()
	var once int
	if err := s.mustConnect(0).QueryRow(t.Context(), "SELECT count(*) FROM jobs WHERE taken = 1").Scan(&once); err != nil ||
		once != jobs || int(taken.Load()) != jobs {
		t.Errorf("of %d jobs, %d were taken and %d are marked once: %v", jobs, taken.Load(), once, err)
	}
	t.Logf("%d jobs in %.0f s", jobs, time.Since(began).Seconds())
}

// TestBackupsHaveWholeTransactions takes backups and files of a table while clients transfer money.
func TestBackupsHaveWholeTransactions(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const accounts = 200
	s := newSQLClients(t, "CREATE TABLE accounts (id int PRIMARY KEY, n int)",
		fmt.Sprintf("INSERT INTO accounts SELECT i, 0 FROM generate_series(1, %d) AS i", accounts))
	var transfers atomic.Int64
	s.start(12, func(conn *pgx.Conn, random *rand.Rand) error {
		from := 1 + random.IntN(accounts-10)
		_, err := conn.Exec(t.Context(), "UPDATE accounts SET n = n + CASE WHEN id = $1 THEN -10 ELSE 1 END WHERE id BETWEEN $1 AND $1 + 10", from)
		transfers.Add(1)
		return err
	})
	e2e.Eventually(t, func() string { return e2e.Not(transfers.Load() > 20, "20 transfers") })
	n, folders := s.c.Nodes[0], []string{t.TempDir(), t.TempDir(), t.TempDir()}
	for _, folder := range folders {
		if out := e2e.Operate(t, 0, "", "backup", folder, e2e.HostFlag(n)); strings.Contains(out, "parts of transactions") {
			t.Error(out)
		}
		file := filepath.Join(t.TempDir(), "accounts.csv")
		e2e.Operate(t, 0, "", "unload", "--host", e2e.CQLHost(n), "--table", "app.accounts", file)
		if sum, rows := sumOfLastColumn(t, file); sum != 0 || rows != accounts {
			t.Errorf("the file has %d rows, whose sum is %d", rows, sum)
		}
	}
	s.finish()
	conn := s.mustConnect(0)
	for i, folder := range folders {
		var sum, rows int
		_, err := conn.Exec(t.Context(), "DROP TABLE accounts")
		e2e.Operate(t, 0, "", "restore", folder, "app.accounts", e2e.HostFlag(n))
		err = errors.Join(err, conn.QueryRow(t.Context(), "SELECT sum(n), count(*) FROM accounts").Scan(&sum, &rows))
		if err != nil || sum != 0 || rows != accounts {
			t.Errorf("backup %d has %d rows, whose sum is %d: %v", i, rows, sum, err)
		}
	}
}

func sumOfLastColumn(t *testing.T, file string) (sum, rows int) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.FieldsSeq(string(text)) {
		if n, err := strconv.Atoi(line[strings.LastIndex(line, ",")+1:]); err == nil {
			sum, rows = sum+n, rows+1
		}
	}
	return sum, rows
}

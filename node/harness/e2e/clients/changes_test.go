package clients

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// changeEvent is a change of a table (p int, c int, v int, PRIMARY KEY (p, c)).
type changeEvent struct {
	Op, Scope, Position string
	Key                 struct{ P, C int }
	After               struct{ V int }
	Timestamp           int64
}

// tableCopy is what a consumer builds by following the manual: it skips repeated positions, and merges by timestamp.
type tableCopy struct {
	mu               sync.Mutex
	position         string
	taken, repeated  int
	rows             map[[2]int]changeEvent
	deletedPartition map[int]int64
	values           map[int]int // how often the log had each value
}

func newTableCopy() *tableCopy {
	return &tableCopy{rows: map[[2]int]changeEvent{}, deletedPartition: map[int]int64{}, values: map[int]int{}}
}

func (c *tableCopy) apply(e changeEvent) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.Position != "" && e.Position <= c.position {
		c.repeated++
		return
	}
	if c.taken++; e.Position != "" {
		c.position = e.Position
		c.values[e.After.V]++
	}
	key := [2]int{e.Key.P, e.Key.C}
	switch was := c.rows[key]; {
	case e.Op == "t":
		clear(c.rows)
	case e.Scope == "partition":
		c.deletedPartition[e.Key.P] = max(c.deletedPartition[e.Key.P], e.Timestamp)
	case e.Timestamp > was.Timestamp || e.Timestamp == was.Timestamp && was.Op != "d" && (e.Op == "d" || e.After.V > was.After.V):
		c.rows[key] = e
	}
}

func (c *tableCopy) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.taken
}

// updates counts the values that have come from the log, and not from the snapshot.
func (c *tableCopy) updates() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.values)
}

func (c *tableCopy) hasFromLog(value int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.values[value] > 0
}

// live returns the rows as SELECT p, c, v shows them.
func (c *tableCopy) live() (rows []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, e := range c.rows {
		if e.Op != "d" && e.Timestamp > c.deletedPartition[key[0]] {
			rows = append(rows, fmt.Sprintf("%d|%d|%d", key[0], key[1], e.After.V))
		}
	}
	return rows
}

// ServeHTTP is the webhook. One request in twenty fails.
func (c *tableCopy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var events []changeEvent
	if json.NewDecoder(r.Body).Decode(&events) != nil || rand.IntN(20) == 0 {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	for _, e := range events {
		c.apply(e)
	}
}

// background is a process whose output is appended to a file.
type background struct {
	cmd    *exec.Cmd
	log    string
	exited chan struct{}
}

func startBackground(t *testing.T, log string, env []string, args ...string) *background {
	t.Helper()
	file, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }()
	b := &background{exec.Command(args[0], args[1:]...), log, make(chan struct{})}
	b.cmd.Env, b.cmd.Stdout, b.cmd.Stderr = append(os.Environ(), env...), file, file
	if err := b.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(b.exited)
		_ = b.cmd.Wait() // it is killed
	}()
	t.Cleanup(b.kill)
	return b
}

func (b *background) kill() {
	_ = b.cmd.Process.Kill() // it may have ended
	<-b.exited
}

func (b *background) output() string {
	text, _ := os.ReadFile(b.log) // startBackground has created it
	return string(text)
}

// await is e2e.Eventually for a condition that depends on the process, which must keep running.
func (b *background) await(t *testing.T, condition func() string) {
	t.Helper()
	ctx := e2e.Deadline(t, 4*e2e.Wait)
	for why := condition(); why != ""; why = condition() {
		select {
		case <-time.After(20 * time.Millisecond):
			continue
		case <-b.exited:
		case <-ctx.Done():
		}
		text := b.output()
		t.Fatalf("waited in vain: %s; the process (%v) wrote:\n%s", why, b.cmd.ProcessState, text[max(0, len(text)-3000):])
	}
}

// writeChanges writes to k.t until stop is called. Each update has a new value; stop returns the acknowledged ones.
func writeChanges(c *localcluster.Cluster) (stop func() []int) {
	clients, closeAll := e2e.HistoryClients(c)
	ctx, cancel := context.WithCancel(context.Background())
	var writers sync.WaitGroup
	var next atomic.Int64
	acked := make([][]int, len(clients))
	for i, client := range clients {
		writers.Go(func() {
			pace := time.NewTicker(10 * time.Millisecond)
			defer pace.Stop()
			for ; ctx.Err() == nil; <-pace.C {
				v, p, row := int(next.Add(1)), rand.IntN(200), rand.IntN(10)
				s := history.Statement{Level: consistency.Quorum, CQL: fmt.Sprintf("UPDATE k.t SET v = %d WHERE p = %d AND c = %d", v, p, row)}
				switch rand.IntN(40) {
				case 0:
					s.CQL, v = fmt.Sprint("DELETE FROM k.t WHERE p = ", p), 0
				case 1, 2, 3:
					s.CQL, v = fmt.Sprintf("DELETE FROM k.t WHERE p = %d AND c = %d", p, row), 0
				}
				if client.Run(ctx, &s).Err == nil && v != 0 {
					acked[i] = append(acked[i], v)
				}
			}
		})
	}
	return sync.OnceValue(func() []int {
		cancel()
		writers.Wait()
		closeAll()
		return slices.Concat(acked...)
	})
}

// TestConsumerBuildsAnExactCopy kills nodedb changes again and again, while nodes die, return and join.
func TestConsumerBuildsAnExactCopy(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	c := e2e.StartCluster(t, 3)
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE k"+e2e.SimpleRF3, "CREATE TABLE k.t (p int, c int, v int, PRIMARY KEY (p, c)) WITH cdc = true")
	csv := "p,c,v\n"
	for i := range 3000 { // only the snapshot has these rows, and most are never written again
		csv += fmt.Sprintf("%d,%d,-1\n", i/3, i%3)
	}
	e2e.LoadRows(t, c.Nodes[0], "k.t", csv)
	copied := newTableCopy()
	hook := httptest.NewServer(copied)
	defer hook.Close()
	log := filepath.Join(t.TempDir(), "log")
	args := []string{e2e.Binary(), "changes", "k.t", "--to", hook.URL, e2e.HTTPHost(c.Nodes[0]), e2e.HTTPHost(c.Nodes[1]), e2e.HTTPHost(c.Nodes[2])}
	consumer := startBackground(t, log, nil, args...)
	consumer.await(t, func() string { return e2e.Not(copied.count() > 0, "the snapshot") })
	stop := writeChanges(c)
	defer stop()

	const killsInSnapshot = 5 // at most; the others wait for new entries of the log
	var down *localcluster.Node
	for round := range testscale.Count(10, 10, 50) {
		goal := copied.count() + 1 + rand.IntN(500)
		switch {
		case round%5 == 1: // in turn, and so also the node that the consumer reads from
			consumer.await(t, func() string { return e2e.Not(copied.count() >= goal, "the consumer's start") })
			down, goal = c.Nodes[round/5%len(c.Nodes)], copied.count()+500
			e2e.Kill(t, down)
		case round%5 == 3:
			e2e.Start(t, c, down)
			down = nil
		case round%25 == 9:
			e2e.Start(t, c, c.Plan())
		}
		consumer.await(t, func() string { return e2e.Not(copied.count() >= goal, fmt.Sprint("changes in round ", round)) })
		if round >= killsInSnapshot {
			updates := copied.updates() + 1 + rand.IntN(200)
			consumer.await(t, func() string { return e2e.Not(copied.updates() >= updates, fmt.Sprint("updates in round ", round)) })
		}
		consumer.kill()
		consumer = startBackground(t, log, nil, args...)
	}
	if down != nil {
		e2e.Start(t, c, down)
	}
	acked := stop()
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "UPDATE k.t SET v = -2 WHERE p = 0 AND c = 0")
	// A consumer that was killed before it saved a position repeats the snapshot, which has the last rows before the log does.
	consumer.await(t, func() string { return e2e.Not(copied.hasFromLog(-2), "the last update") })
	consumer.await(t, func() string {
		return localcluster.Difference(copied.live(), e2e.Ask(t, c.Nodes[0], consistency.All, "SELECT p, c, v FROM k.t"), false)
	})
	consumer.kill()
	hook.Close()
	for _, v := range acked {
		if copied.values[v] != 1 {
			t.Errorf("the value %d was delivered %d times with a new position", v, copied.values[v])
		}
	}
	t.Logf("%d nodes, %d rows, %d acknowledged updates, %d changes, %d repeated", len(c.Nodes), len(copied.live()), len(acked),
		copied.taken, copied.repeated)
}

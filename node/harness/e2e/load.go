package e2e

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

const BulkRowBytes = 4096

// bulkRow gives a row's key, and a value that follows from it and can't be compressed.
func bulkRow(i int) [][]byte {
	var seed [32]byte
	key, value := types.AppendInt64(seed[:0], int64(i)), make([]byte, BulkRowBytes)
	_, _ = rand.NewChaCha8(seed).Read(value)
	return [][]byte{key, value}
}

// AtQuorum prepares a statement.
func AtQuorum(t testing.TB, n *localcluster.Node, cql string) func(values ...[]byte) (*wire.Result, error) {
	c := Dial(t, n)
	st, err := c.Prepare(t.Context(), cql)
	if err != nil {
		t.Fatal(err)
	}
	return func(values ...[]byte) (*wire.Result, error) {
		return c.Execute(t.Context(), st, &wire.Params{Consistency: uint16(consistency.Quorum), Values: values})
	}
}

func ForBulkRows(t testing.TB, rows int, do func(row [][]byte) error) {
	all, ctx := errgroup.WithContext(t.Context())
	all.SetLimit(16)
	for i := 0; i < rows && ctx.Err() == nil; i++ {
		all.Go(func() error { return do(bulkRow(i)) })
	}
	if err := all.Wait(); err != nil {
		t.Fatal(err)
	}
}

func Millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// Verify reads everything through every node and gives how many acknowledged writes are lost.
func Verify(t *testing.T, c *localcluster.Cluster, w *localcluster.Workload) (lost int) {
	t.Helper()
	for _, n := range c.Nodes {
		missing, examples, err := w.Verify(Deadline(t, 10*time.Minute), n)
		if err != nil {
			t.Fatal(err)
		}
		if missing > 0 {
			t.Errorf("through node %d: %d acknowledged writes are lost, for example %v", n.Index, missing, examples)
		}
		lost = max(lost, missing)
	}
	return lost
}

// LoadedValue is 100 bytes.
var LoadedValue = strings.Repeat("0123456789", 10)

// Sample is what was measured with one setting.
type Sample struct {
	Latencies         []time.Duration // ascending
	Failed            int
	Cores             float64 // all nodes together
	Stolen            float64 // percent of the machine's time that its host gave to others: what makes a p99 differ from one half to the next
	Sessions, Scanned float64
	Freed             float64 // bytes, by purge
}

func (h *Sample) At(share float64) time.Duration {
	return h.Latencies[min(len(h.Latencies)-1, int(share*float64(len(h.Latencies))))]
}

func (h *Sample) P99() time.Duration { return h.At(0.99) }

// SteadyLoad asks some nodes in turns, when a request is due and not when the last was answered: a slow answer doesn't slow the load down.
type SteadyLoad struct {
	Rows, rate    int // rate: requests a second, on all nodes together
	Clients       []*wire.Client
	reads, writes [][]byte // prepared, by client
}

// NewSteadyLoad is for a table (k bigint PRIMARY KEY, v text) of so many rows.
func NewSteadyLoad(t testing.TB, nodes []*localcluster.Node, table string, rows, rate int) *SteadyLoad {
	t.Helper()
	l := &SteadyLoad{Rows: rows, rate: rate}
	prepare := func(client *wire.Client, text string) []byte {
		st, err := client.Prepare(Deadline(t, Wait), text)
		if err != nil {
			t.Fatal(err)
		}
		return st.ID
	}
	for _, n := range nodes {
		client, err := n.Dial(Deadline(t, Wait))
		if err != nil {
			t.Fatal(err)
		}
		l.Clients = append(l.Clients, client)
		l.reads = append(l.reads, prepare(client, "SELECT v FROM "+table+" WHERE k = ?"))
		l.writes = append(l.writes, prepare(client, "INSERT INTO "+table+" (k, v) VALUES (?, ?)"))
	}
	return l
}

func (l *SteadyLoad) Close() {
	for _, c := range l.Clients {
		_ = c.Close()
	}
}

// request is the i-th: writes and reads in turns.
func (l *SteadyLoad) request(i int) *wire.Execute {
	n := i % len(l.Clients)
	p := wire.Params{Consistency: uint16(consistency.Quorum), Values: [][]byte{types.AppendInt64(nil, rand.Int64N(int64(l.Rows)))}}
	if i/len(l.Clients)%2 == 0 {
		return &wire.Execute{ID: l.reads[n], Params: p}
	}
	p.Values = append(p.Values, []byte(LoadedValue))
	return &wire.Execute{ID: l.writes[n], Params: p}
}

// Run asks for so long and waits for the answers.
func (l *SteadyLoad) Run(long time.Duration) (latencies []time.Duration, failed int) {
	ctx, cancel := context.WithTimeout(context.Background(), long)
	defer cancel()
	return l.RunUntil(ctx)
}

// RunUntil asks until the context ends and waits for the answers.
func (l *SteadyLoad) RunUntil(ctx context.Context) (latencies []time.Duration, failed int) {
	var mu sync.Mutex
	var answers sync.WaitGroup
	answered := func(due time.Time, err error) {
		took := time.Since(due)
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			failed++
		} else {
			latencies = append(latencies, took)
		}
		answers.Done()
	}
	tick := time.NewTicker(sendEvery)
	defer tick.Stop()
	began, sent := time.Now(), 0
	for ctx.Err() == nil {
		for due := began; ; sent++ {
			if due = began.Add(time.Duration(sent) * time.Second / time.Duration(l.rate)); due.After(time.Now()) {
				break
			}
			answers.Add(1)
			err := l.Clients[sent%len(l.Clients)].Send(l.request(sent), func(r wire.Response, err error) {
				if err == nil {
					err = r.Err()
				}
				answered(due, err)
			})
			if err != nil {
				answered(due, err)
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
	answers.Wait()
	slices.Sort(latencies)
	return latencies, failed
}

// sendEvery is how often the load looks what is due.
const sendEvery = time.Millisecond

// WarmUp is how long the load runs before it is measured, on nodes that were just started.
const WarmUp = 8 * time.Second

package faults

import (
	endian "encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// flooded is what came of requests.
type flooded struct {
	sync.Mutex
	good, failed, unsent int
	refused              []time.Duration // how soon
	why                  error
	unexpected           error // a failure that slowness does not explain
}

func (f *flooded) note(err error, took time.Duration, inTime bool) {
	f.Lock()
	defer f.Unlock()
	switch e := (*wire.Error)(nil); {
	case errors.As(err, &e) && e.Code == wire.CodeOverloaded:
		f.refused, f.why = append(f.refused, took), err
	case errors.Is(err, wire.ErrBusy):
		f.unsent++
	case err != nil:
		f.failed, f.why = f.failed+1, err
		if !isTimeout(err) {
			f.unexpected = err
		}
	case inTime:
		f.good++
	}
}

func isTimeout(err error) bool {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e.Code == wire.CodeReadTimeout || e.Code == wire.CodeWriteTimeout
	}
	return errors.Is(err, wire.ErrTimeout)
}

const floodLasts, floodPairs = 10 * time.Second, 3

// floodRun is how many requests at a rate go over one connection before the next has its turn, so that they share a system call. With one each the sender takes a
// sixth of two cores, and that from the node whose goodput is measured.
const floodRun = 32

// flood sends a statement with a random key at a rate, whatever is answered; at a rate below 0 it keeps so many in flight.
func flood(t testing.TB, clients []*wire.Client, st *wire.Prepared, rate int, more ...[]byte) *flooded {
	return floodFor(t, floodLasts, clients, st, rate, more...)
}

func floodFor(t testing.TB, lasts time.Duration, clients []*wire.Client, st *wire.Prepared, rate int, more ...[]byte) *flooded {
	var all sync.WaitGroup
	f, begun, room := &flooded{}, time.Now(), make(chan struct{}, max(0, -rate))
	for i := 0; time.Since(begun) < lasts; i++ {
		if rate < 0 {
			room <- struct{}{}
		} else if ahead := time.Duration(i)*time.Second/time.Duration(rate) - time.Since(begun); ahead > 0 {
			e2e.Pass(ahead)
		}
		all.Add(1)
		sent := time.Now()
		done := func(r wire.Response, err error) {
			if err == nil {
				err = r.Err()
			}
			if f.note(err, time.Since(sent), time.Since(begun) < lasts); rate < 0 {
				<-room
			}
			all.Done()
		}
		p := wire.Params{Consistency: 1, Values: append([][]byte{endian.BigEndian.AppendUint32(nil, rand.Uint32())}, more...)}
		turn := i
		if rate > 0 {
			turn /= floodRun
		}
		if err := clients[turn%len(clients)].Send(&wire.Execute{ID: st.ID, Params: p}, done); err != nil {
			done(wire.Response{}, err)
		}
	}
	all.Wait()
	slices.Sort(f.refused)
	if f.why != nil {
		t.Log(f.why)
	}
	return f
}

// TestTenfoldOverload offers a node that is told of 512 MB ten times what it takes: reads that cost it much more than the client beside it, then writes to a slow disk.
func TestTenfoldOverload(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Setenv("GOMEMLIMIT", "512MiB")
	began := begins()
	overload := func(n *localcluster.Node, cql string, saturating int, more ...[]byte) string {
		clients := toFlood(t, func() *wire.Client { return e2e.Dial(t, n) })
		figures, held := byTier(briefTenfold, tenfold)(t, func() []*wire.Client { return clients }, cql, saturating, more...)
		if !held {
			t.Error("beyond the fault table's figures:", figures)
		}
		if e2e.PeakMiB(t, n) > 512 {
			t.Error("too much memory")
		}
		return fmt.Sprintf("%s; %d MiB at most", figures, e2e.PeakMiB(t, n))
	}
	reads := overload(e2e.StartCluster(t, 1).Nodes[0], costlyRead, 64)
	writes := overload(startOnSlowDisk(t, 100*time.Millisecond), "INSERT INTO nodedb_flood.t (k, c, b) VALUES (?, 0, ?)", 1024, make([]byte, 8<<10))
	report(t, 31, began, "reads: %s; writes: %s", reads, writes)
}

// startOnSlowDisk starts a node whose syncs take longer. A strace that attaches later, as in slowSyncs, stops it at each call of any kind, and under a flood the log's
// writes then queue for the tracer behind those of the sockets. One that starts the node has the kernel pick the syncs.
func startOnSlowDisk(t *testing.T, by time.Duration) *localcluster.Node {
	needStrace(t)
	c := e2e.NewCluster(t, 1, nil)
	c.Binary = filepath.Join(t.TempDir(), "slow")
	script := fmt.Sprintf("#!/bin/sh\nexec strace -D -f --seccomp-bpf -qq -o /dev/null -e signal=none -e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_enter=%d '%s' \"$@\"\n",
		by.Microseconds(), e2e.Binary())
	if err := os.WriteFile(c.Binary, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	e2e.Start(t, c, c.Nodes...)
	return c.Nodes[0]
}

var overloadPeer = flag.String("peer-cassandra", "", "`ADDRESS` of a node of Cassandra's, for BenchmarkOverloadPeer. It makes and drops a keyspace there")

// BenchmarkOverloadPeer prints what the same reads do to Cassandra, once it is warm. Some time after a flood it answers on a stream that was not asked on, which ends
// the connection: what still waits counts as failed, and each pair gets new connections.
func BenchmarkOverloadPeer(b *testing.B) {
	if *overloadPeer == "" {
		b.Skip("run it with -peer ADDRESS")
	}
	connect := func() *wire.Client { return e2e.DialApp(b, *overloadPeer) }
	clients := toFlood(b, connect)
	for range 3 {
		flood(b, clients, prepare(b, clients[0], costlyRead), -64)
	}
	reads, _ := tenfold(b, func() []*wire.Client { return floodClients(connect) }, costlyRead, 64)
	b.Log("reads:", reads)
	e2e.Exec(b, clients[0], "DROP KEYSPACE nodedb_flood")
}

const costlyRead = "SELECT c FROM nodedb_flood.t WHERE k = 0 AND v = ? ALLOW FILTERING"

func floodClients(connect func() *wire.Client) []*wire.Client {
	clients := make([]*wire.Client, 65)
	for i := range clients {
		clients[i] = connect()
	}
	return clients
}

// toFlood makes the connections, and the table.
func toFlood(t testing.TB, connect func() *wire.Client) []*wire.Client {
	clients := floodClients(connect)
	e2e.Exec(t, clients[0], "CREATE KEYSPACE nodedb_flood"+strings.Replace(e2e.SimpleRF3, "3", "1", 1), "CREATE TABLE nodedb_flood.t (k int, c int, v int, b blob, PRIMARY KEY (k, c))")
	for part := range 30 {
		batch := []byte("BEGIN UNLOGGED BATCH ")
		for i := part * 100; i < (part+1)*100; i++ {
			batch = fmt.Appendf(batch, "INSERT INTO nodedb_flood.t (k, c, v) VALUES (0, %d, %d);", i, i)
		}
		e2e.Exec(t, clients[0], string(batch)+" APPLY BATCH")
	}
	return clients
}

func prepare(t testing.TB, c *wire.Client, cql string) *wire.Prepared {
	st, err := c.Prepare(e2e.Deadline(t, e2e.Wait), cql)
	if err != nil {
		t.Fatal(err)
	}
	return st
}

// briefTenfold is tenfold without its demands on speed. The node must refuse the flood with OVERLOADED and no other
// error, spare most requests of a modest client, and serve again afterwards.
func briefTenfold(t testing.TB, connections func() []*wire.Client, cql string, saturating int, more ...[]byte) (figures string, held bool) {
	const lasts = 3 * time.Second
	clients := connections()
	st := prepare(t, clients[0], cql)
	peak := max(saturating, floodFor(t, time.Second, clients[1:], st, -saturating, more...).good)
	f, modest := &flooded{}, &flooded{}
	// On a busy machine the measured peak can be far too low.
	for rate := 10 * peak; rate <= 80*peak && len(f.refused) == 0; rate *= 2 {
		var beside sync.WaitGroup
		beside.Go(func() { modest = floodFor(t, lasts, clients[:1], st, 5, more...) })
		f = floodFor(t, lasts, clients[1:], st, rate, more...)
		beside.Wait()
		if err := errors.Join(f.unexpected, modest.unexpected); err != nil {
			t.Error("want an answer or OVERLOADED, got:", err)
		}
	}
	e2e.Eventually(t, func() string {
		return e2e.Not(floodFor(t, time.Second, clients[1:], st, -1, more...).good > 0, "an answer after the flood")
	})
	sent := 5 * int(lasts.Seconds())
	figures = fmt.Sprintf("%d answers, %d OVERLOADED, %d failed; of a modest client's %d, %d refused",
		f.good, len(f.refused), f.failed, sent, len(modest.refused))
	return figures, len(f.refused) > f.failed && len(modest.refused) <= sent/3
}

// tenfold finds the peak with so many in flight, then offers ten times that; the first client asks for little meanwhile. The machine's speed changes by a fifth
// from one flood to the next, so the goodput that counts is the median of some such pairs. All else holds for each.
func tenfold(t testing.TB, connections func() []*wire.Client, cql string, saturating int, more ...[]byte) (figures string, held bool) {
	var goodput [floodPairs]int
	var peak, refused, failed, unsent, modestRefused int
	var slowest time.Duration
	held = true
	for i := range goodput {
		clients := connections()
		st := prepare(t, clients[0], cql)
		if peak = flood(t, clients[1:], st, -saturating, more...).good; peak < int(floodLasts.Seconds()) {
			t.Fatalf("%d answers at the peak", peak)
		}
		t.Logf("peak: %d a second", peak/int(floodLasts.Seconds()))
		beside := make(chan *flooded)
		go func() { beside <- flood(t, clients[:1], st, 5, more...) }()
		f, modest := flood(t, clients[1:], st, 10*peak/int(floodLasts.Seconds()), more...), <-beside
		goodput[i], slowest = 100*f.good/peak, max(slowest, append(f.refused, 0)[len(f.refused)*99/100])
		refused, failed, unsent, modestRefused = refused+len(f.refused), failed+f.failed+modest.failed, unsent+f.unsent, modestRefused+len(modest.refused)
		held = held && f.failed <= f.good/100 && len(modest.refused) <= modest.good/10
	}
	slices.Sort(goodput[:])
	figures = fmt.Sprintf("goodput %v%% of %d a second; %d OVERLOADED, p99 after %.0f ms; %d failed, %d pushed back; of a modest client's %d, %d refused", goodput, peak/int(floodLasts.Seconds()),
		refused, e2e.Millis(slowest), failed, unsent, 50*floodPairs, modestRefused)
	return figures, held && goodput[floodPairs/2] >= 80 && slowest <= time.Second
}

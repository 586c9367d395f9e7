package e2e

import (
	endian "encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/proc"
	"github.com/nodedb/nodedb/query/wire"
)

// flooded is what came of requests.
type flooded struct {
	sync.Mutex
	good, failed, unsent int
	refused              []time.Duration // how soon
	why                  error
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
	case inTime:
		f.good++
	}
}

const floodLasts = 10 * time.Second

// flood sends a statement with a random key at a rate, whatever is answered; at a rate below 0 it keeps so many in flight.
func flood(t *testing.T, clients []*wire.Client, st *wire.Prepared, rate int, more ...[]byte) *flooded {
	var all sync.WaitGroup
	f, begun, room := &flooded{}, time.Now(), make(chan struct{}, max(0, -rate))
	for i := 0; time.Since(begun) < floodLasts; i++ {
		if rate < 0 {
			room <- struct{}{}
		} else if ahead := time.Duration(i)*time.Second/time.Duration(rate) - time.Since(begun); ahead > 0 {
			pass(ahead)
		}
		all.Add(1)
		sent := time.Now()
		done := func(r wire.Response, err error) {
			if err == nil {
				err = r.Err()
			}
			if f.note(err, time.Since(sent), time.Since(begun) < floodLasts); rate < 0 {
				<-room
			}
			all.Done()
		}
		p := wire.Params{Consistency: 1, Values: append([][]byte{endian.BigEndian.AppendUint32(nil, rand.Uint32())}, more...)}
		if err := clients[i%len(clients)].Send(&wire.Execute{ID: st.ID, Params: p}, done); err != nil {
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

func peakMiB(t *testing.T, n *proc.Node) (size int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Pid()))
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	if _, err := fmt.Sscan(rest, &size); err != nil {
		t.Fatal("the node has died")
	}
	return size >> 10
}

// TestRow31Overload offers a node that is told of 512 MB ten times what it takes: reads that cost it much more than the client beside it, then writes to a slow disk.
func TestRow31Overload(t *testing.T) {
	campaignOnly(t, time.Minute)
	t.Setenv("GOMEMLIMIT", "512MiB")
	began, n := begins(), startCluster(t, 1).Nodes[0]
	clients := make([]*wire.Client, 65)
	for i := range clients {
		clients[i] = dial(t, n)
	}
	exec1(t, clients[0], "CREATE KEYSPACE k"+strings.Replace(simpleRF3, "3", "1", 1), "CREATE TABLE k.t (k int, c int, v int, b blob, PRIMARY KEY (k, c))")
	csv := []byte("k,c,v\n")
	for i := range 3000 {
		csv = fmt.Appendf(csv, "0,%d,%d\n", i, i)
	}
	loadRows(t, n, "k.t", string(csv))
	tenfold := func(cql string, saturating int, more ...[]byte) string {
		st, err := clients[0].Prepare(deadline(t, wait), cql)
		if err != nil {
			t.Fatal(err)
		}
		peak, beside := flood(t, clients[1:], st, -saturating, more...).good, make(chan *flooded)
		go func() { beside <- flood(t, clients[:1], st, 5, more...) }()
		f, modest := flood(t, clients[1:], st, 10*peak/int(floodLasts.Seconds()), more...), <-beside
		soon := append(f.refused, 0)[len(f.refused)*99/100]
		if f.good < peak*8/10 || soon > time.Second || f.failed > f.good/100 || len(modest.refused) > modest.good/10 {
			t.Errorf("%s: beyond FAULTS.md's figures", cql)
		}
		return fmt.Sprintf("goodput %d%% of %d; %d OVERLOADED, p99 after %.0f ms; %d failed, %d pushed back; of a modest client's 50, %d refused", 100*f.good/peak, peak, len(f.refused), ms(soon),
			f.failed, f.unsent, len(modest.refused))
	}
	reads := tenfold("SELECT c FROM k.t WHERE k = 0 AND v = ? ALLOW FILTERING", 64)
	defer slowSyncs(t, n, 100*time.Millisecond)()
	writes := tenfold("INSERT INTO k.t (k, c, b) VALUES (?, 0, ?)", 1024, make([]byte, 8<<10))
	if peakMiB(t, n) > 512 {
		t.Error("too much memory")
	}
	report(t, 31, began, "reads: %s; writes: %s; %d MiB at most", reads, writes, peakMiB(t, n))
}

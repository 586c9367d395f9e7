package gossip

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestScale: what gossip costs a node at rest, and how soon all know of one that comes or dies, in virtual time.
func TestScale(t *testing.T) {
	for n := 10; n <= testscale.Count(10, 10, 100); n *= 10 {
		synctest.Test(t, func(t *testing.T) {
			var bytes atomic.Int64
			b := newBench(t, n, simnet.Options{Observe: func(d simnet.Delivery) { bytes.Add(int64(d.Size)) }})
			defer b.end()
			var behind atomic.Int64
			for i := 1; i <= n; i++ {
				b.start(i, func(o *Options) {
					heard := sync.OnceFunc(func() { behind.Add(-1) })
					o.OnEpoch = func(vnodes.HostID, uint64) { heard() }
				})
			}
			began := b.await(10*time.Minute, "all to see all", func() bool { time.Sleep(time.Second); return b.agree(n) })
			rate := int64(1 << 30)
			b.await(10*time.Minute, "gossip to rest", func() bool {
				before := rate
				bytes.Store(0)
				time.Sleep(15 * time.Second)
				rate = bytes.Load() / 15 / int64(n)
				t.Logf("%d bytes a second a node", rate)
				return rate < 4<<10 && rate > before*9/10
			})
			behind.Store(int64(n - 1))
			b.nodes[1].SetEpoch(1)
			spread := b.await(time.Minute, "all to hear of an epoch", func() bool { return behind.Load() == 0 })
			t.Logf("%d nodes: all see all after %v; at rest %d bytes a second a node; all hear of an epoch after %v, which costs %d bytes a node", n, began, rate, spread, epochCost(b, &bytes, 2))
			known := func(alive bool) time.Duration {
				return b.await(2*time.Minute, "all to hear of the last", func() bool {
					for i := 1; i < n; i++ {
						if b.nodes[i].Alive(hostID(n)) != alive {
							return false
						}
					}
					return true
				})
			}
			b.kill(n)
			died := known(false)
			b.start(n, nil)
			t.Logf("%d nodes: all know of a death after %v, of the return after %v", n, died, known(true))
		})
	}
}

// epochCost has all nodes tell an epoch, and gives the bytes that a node sends in the five seconds after.
func epochCost(b *bench, bytes *atomic.Int64, epoch uint64) int64 {
	time.Sleep(3 * time.Second) // earlier news runs out
	bytes.Store(0)
	for _, m := range b.nodes {
		m.SetEpoch(epoch)
	}
	time.Sleep(5 * time.Second)
	return bytes.Load() / int64(b.n)
}

// A change of schema or ring costs a node no more among 60 than among 15.
func TestAnEpochCostsLittle(t *testing.T) {
	testscale.RequireCIOrRace(t)
	cost := map[int]int64{}
	for _, n := range []int{15, 60} {
		synctest.Test(t, func(t *testing.T) {
			var bytes atomic.Int64
			b := newBench(t, n, simnet.Options{Observe: func(d simnet.Delivery) { bytes.Add(int64(d.Size)) }})
			defer b.end()
			for i := 1; i <= n; i++ {
				b.start(i, nil)
			}
			time.Sleep(20 * time.Second)
			cost[n] = epochCost(b, &bytes, 1)
		})
	}
	if cost[60] > cost[15]*3/2 {
		t.Errorf("bytes a node, by nodes: %v", cost)
	}
}

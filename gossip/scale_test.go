package gossip

import (
	"flag"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc/simnet"
)

var scale = flag.Int("nodes", 10, "TestScale goes up to so many nodes, by powers of ten")

// TestScale: what gossip costs a node at rest, and how soon all know of one that comes or dies, in virtual time.
func TestScale(t *testing.T) {
	for n := 10; n <= *scale; n *= 10 {
		synctest.Test(t, func(t *testing.T) {
			var bytes atomic.Int64
			b := newBench(t, n, simnet.Options{Observe: func(d simnet.Delivery) { bytes.Add(int64(d.Size)) }})
			defer b.end()
			for i := 1; i < n; i++ {
				b.start(i, nil)
			}
			began := b.await(10*time.Minute, "all to see all", func() bool { time.Sleep(time.Second); return b.agree(n) })
			var rate int64
			b.await(10*time.Minute, "gossip to rest", func() bool {
				bytes.Store(0)
				time.Sleep(30 * time.Second)
				rate = bytes.Load() / 30 / int64(n)
				return rate < 4<<10
			})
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
			b.start(n, nil)
			came := known(true)
			b.kill(n)
			t.Logf("%d nodes: all see all after %v; %d bytes a second a node; all know of a new one after %v, of its death after %v", n, began, rate, came, known(false))
		})
	}
}

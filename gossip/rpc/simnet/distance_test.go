package simnet

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
)

func TestDistance(t *testing.T) {
	const near, far = time.Millisecond, 80 * time.Millisecond
	faults := Faults{MinDelay: near, MaxDelay: near}
	cluster(t, Options{Faults: faults}, 3, func(net *Network, nodes []*Node) {
		net.SetDistance(addr(1), addr(3), far)
		net.HealAll()
		net.SetFaults(faults)
		for _, c := range []struct {
			from, to int
			want     time.Duration
		}{{1, 2, 2 * near}, {2, 3, 2 * near}, {1, 3, far + 2*near}, {3, 1, far + 2*near}} {
			begun := time.Now()
			_, err := call(nodes[c.from], peer(c.to), rpc.VerbPing, "", time.Second)
			if took := time.Since(begun); err != nil || took != c.want {
				t.Errorf("a call from %d to %d took %v, want %v: %v", c.from, c.to, took, c.want, err)
			}
		}
	})
}

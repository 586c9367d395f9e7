package sim

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
)

// A datacenter that is added gets its rows across the link once, and its empty tables without a request for each.
func TestADistantDatacenterIsStreamedOnce(t *testing.T) {
	tellTopology(t, "east east west west west", 0, "'east': 2", func(s topologyStory) {
		const tables, partitions = 30, 100
		for i := range tables {
			s.must(consistency.One, fmt.Sprintf("CREATE TABLE check.empty%d (k int PRIMARY KEY)", i))
		}
		s.fill(consistency.All, partitions)
		s.must(consistency.All, "INSERT INTO check.t (p, c, v) VALUES (-1, 0, 1) IF NOT EXISTS")
		for east := 1; east <= 2; east++ {
			for west := 3; west <= 5; west++ {
				s.net.SetDistance(address(east), address(west), 80*time.Millisecond)
			}
		}
		isEast := func(at string) bool { return at == address(1) || at == address(2) }
		var across, within, calls atomic.Int64
		s.mu.Lock()
		s.mu.follow = func(d simnet.Delivery) {
			switch crosses := isEast(d.From) != isEast(d.To); {
			case d.Verb != rpc.VerbStream && d.Verb != rpc.VerbRepair && d.Verb != rpc.VerbRounds && d.Verb != rpc.VerbTree:
			case !d.Response:
				calls.Add(1)
			case crosses:
				across.Add(int64(d.Size))
			default:
				within.Add(int64(d.Size))
			}
		}
		s.mu.Unlock()
		s.ok(s.alter("'east': 2, 'west': 3"))
		time.Sleep(aMove)
		t.Logf("%d bytes across the link, %d within a datacenter, %d calls", across.Load(), within.Load(), calls.Load())
		if across.Load() > within.Load() || calls.Load() > 15*tables {
			t.Error("want fewer bytes across the link than within the datacenter, and no calls for empty tables")
		}
		s.kill(1)
		s.kill(2)
		for i := 3; i <= 5; i++ {
			rows := s.story.through(i, consistency.LocalOne, "SELECT count(*) FROM check.t").Rows
			if got, want := strings.Join(rows, ""), fmt.Sprint(2*partitions+1); got != want {
				t.Errorf("machine %d has %s rows, want %s", i, got, want)
			}
		}
	})
}

package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// The links become so slow that a change takes longer than any request's timeout from one node to the next. One of the
// four nodes is no replica of the log, so its consumer has to fetch the change too.
func TestALargeChangeCrossesSlowLinks(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const size, rate = 1600 << 10, 280 << 10
	tellTopology(t, "dc1 dc1 dc1 dc1", 0, "'dc1': 3", func(s topologyStory) {
		s.play("CREATE TABLE check.f (p int PRIMARY KEY, v text) WITH cdc = {'enabled': true, 'streams': 1} AND history = '1h'")
		s.must(consistency.All, fmt.Sprintf("INSERT INTO check.f (p, v) VALUES (1, '%s')", strings.Repeat("x", size)))
		s.net.SetFaults(simnet.Faults{MinDelay: time.Millisecond, MaxDelay: time.Millisecond, BytesPerSecond: rate})
		s.must(consistency.All, "INSERT INTO check.f (p, v) VALUES (2, 'y')")
		time.Sleep(time.Second)
		past := "SELECT v FROM check.f AS OF SYSTEM TIME '" + time.Now().Format(time.RFC3339Nano) + "' WHERE p = 2"
		time.Sleep(8 * size / rate * time.Second)
		if got := s.must(consistency.Quorum, past); !slices.Equal(got, []string{"y"}) { // a feed would wait for ever
			t.Fatalf("the history has %q", got)
		}
		for machine := 1; machine <= 4; machine++ {
			c := &consumer{s: s.story, table: "check.f", position: "earliest"}
			c.mustCatchUp(machine)
			c.wantEvents(2, 0)
		}
	})
}

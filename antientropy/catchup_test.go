package antientropy

import (
	"fmt"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

// Every node is a replica, and node 0 drives the only tokens that have rows.
func TestReturnOfOneAmongManyReplicas(t *testing.T) {
	const nodes = fewReplicas + 1
	bubble(t, nodes, func(t *testing.T, c *cluster) {
		ring := members(nodes, vnodes.StateNormal)
		for i := range ring {
			ring[i].Tokens = []vnodes.Token{vnodes.MaxToken - nodes + vnodes.Token(i)}
		}
		c.rf = fmt.Sprint(nodes)
		c.setView(4, ring, 0)
		time.Sleep(time.Minute)
		driver, returned, other := c.nodes[0], c.nodes[1], c.nodes[2]
		driver.write(insert(1, 1, 1, "missed"))
		other.read.Store(0)
		driver.repairer.Suspect(returned.id)
		time.Sleep(time.Minute)
		if pages := other.read.Load(); pages > 0 || returned.content() != driver.content() {
			t.Errorf("the replica is not repaired, or another has read %d pages", pages)
		}
		returned.write(insert(2, 1, 1, "the only copy"))
		driver.repairer.Suspect(returned.id)
		if time.Sleep(time.Minute); !c.same() {
			t.Error("the rows of the suspected replica have not reached all others")
		}
	})
}

func TestOnlyDriversHearOfLostHints(t *testing.T) {
	c, r := &cluster{t: t}, &Repairer{Options: Options{Alive: func(vnodes.HostID) bool { return true }}}
	c.setView(3, members(100, vnodes.StateNormal), 0)
	if got := r.driversOf(*c.view.Load(), nodeID(50)); len(got) != 3 || !got[nodeID(48)] {
		t.Errorf("the drivers are %v", got)
	}
}

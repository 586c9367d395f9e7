package antientropy

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

// manyReplicas runs f on nodes that are all replicas. Node 0 drives the only tokens that have rows.
func manyReplicas(t *testing.T, f func(t *testing.T, c *cluster)) {
	const nodes = fewReplicas + 1
	bubble(t, nodes, func(t *testing.T, c *cluster) {
		ring := members(nodes, vnodes.StateNormal)
		for i := range ring {
			ring[i].Tokens = []vnodes.Token{vnodes.MaxToken - nodes + vnodes.Token(i)}
		}
		c.rf = fmt.Sprint(nodes)
		c.setView(4, ring, 0)
		time.Sleep(time.Minute)
		f(t, c)
	})
}

func TestReturnOfOneAmongManyReplicas(t *testing.T) {
	manyReplicas(t, func(t *testing.T, c *cluster) {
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

// A replica returns with a row of which it has the only copy, or with none.
func TestASessionCountsOnceItsAbsentReplicaHasCaughtUp(t *testing.T) {
	for _, readRepair := range []bool{false, true} {
		manyReplicas(t, func(t *testing.T, c *cluster) {
			driver, absent, only := c.nodes[0], c.nodes[1], insert(1, 1, 1, "the only copy")
			record := func() Record {
				all := driver.repairer.Records()
				return all[slices.IndexFunc(all, func(r Record) bool { return r.Range.Contains(only.Token) })]
			}
			c.setDead(1, true)
			if readRepair {
				absent.write(only)
			}
			left := time.Now()
			for !record().Compared.After(left) {
				if time.Sleep(time.Second); time.Since(left) > target {
					t.Fatal("the range is not compared within the target")
				}
			}
			if readRepair {
				driver.write(only)
			}
			c.setDead(1, false)
			driver.repairer.Suspect(absent.id)
			time.Sleep(2 * driver.repairer.Grace)
			if counts := record().Agreed.After(left); counts != c.same() {
				t.Errorf("read repair %t: the range counts as repaired: %t, but its replicas are equal: %t", readRepair, counts, !counts)
			}
		})
	}
}

func TestOnlyDriversHearOfLostHints(t *testing.T) {
	c, r := &cluster{t: t}, &Repairer{Options: Options{Alive: func(vnodes.HostID) bool { return true }}}
	c.setView(3, members(100, vnodes.StateNormal), 0)
	if got := r.driversOf(*c.view.Load(), nodeID(50)); len(got) != 3 || !got[nodeID(48)] {
		t.Errorf("the drivers are %v", got)
	}
}

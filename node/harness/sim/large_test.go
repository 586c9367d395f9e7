package sim

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const (
	largeSchema = `
		create-keyspace east=3
		create-table grace=0 static=yes
		create-table kind=counter
		create-keyspace keyspace=k2 east=3
		create-table keyspace=k2 grace=0 cdc=yes
		create-table keyspace=k2 grace=0 lookup=yes
		global-index`
	// largeWrites end with clients that go on working during the next event.
	largeWrites = `
		fill
		fill table=k2.a
		fill table=k2.b
		batch p=1
		delete p=2 what=partition
		delete table=k2.a p=3
		delete table=k2.b p=3
		increment table=k1.b
		lwt p=4 if=exists
		series-write
		transfers pause=long how=serializable
		publish pause=long
		claim pause=long clients=3`
	// largeChanges are an operator's work, which has to go on while nodes are down.
	largeChanges = `
		column
		index table=k2.a
		sql-schema
		objects
		dynamodb
		backup
		truncate
		restore`

	// fewestAtTheEnd keeps the cluster large enough that the nodes which are down are no whole rack.
	fewestAtTheEnd = 10
	// turnInterval is how often other nodes are down, while repair and purging have to finish.
	turnInterval = time.Minute
	upkeepTurns  = 30
)

// purgedTables have tombstones, and no grace period. k1.a also has logged batches, and k2.b is a lookup table.
var purgedTables = []string{keysTable, "k1.a", "k2.a", "k2.b"}

// TestLargeCluster grows a cluster from three nodes, loses a rack, restarts node by node, and shrinks to half. From six
// nodes on, at least two are down at every moment.
func TestLargeCluster(t *testing.T) {
	testscale.Require(t, testscale.CI)
	size := cmp.Or(*largeNodes, testscale.Count(12, 12, largeClusterSize))
	tokens := config.UsualTokens
	if size <= mostWithHeartbeats {
		tokens = shortTokens
	}
	runLarge(t, tokens, size > mostWithHeartbeats, func(c *largeCluster) {
		c.changeSettings(func(s *config.Config) {
			s.PurgeInterval, s.MaxHintWindow = config.Duration(20*time.Second), config.Duration(20*time.Second)
			s.AntiEntropyTarget, s.AntiEntropyGrace = config.Duration(10*time.Minute), config.Duration(time.Minute)
		})
		c.growTo(largeRacks)
		c.run(largeSchema)
		c.startKeys(3 * size * tokens)
		c.during(func() { c.growTo(largeRacks * alwaysDown) })
		c.keepDown(c.inRack(0)...)
		c.awaitNoticed()
		for wave := 1; len(c.ring) < size; wave++ {
			c.during(func() { c.growTo(min(2*len(c.ring)+1, size)) })
			if wave%2 == 0 { // so that a node misses several changes
				c.takeTurns()
			}
		}
		c.during(func() { c.run(largeChanges) })
		c.loseRack()
		c.during(c.restartOneByOne)
		last := max(size/2, fewestAtTheEnd)
		c.during(func() { c.shrinkTo((size + last) / 2) })
		c.takeTurns()
		c.during(func() { c.shrinkTo(last) })
		c.awaitUpkeep()
		c.checkKeys()
		c.keepDown()
		c.checkKeys()
	})
}

// during runs an event beside clients, and then checks all data.
func (c *largeCluster) during(event func()) {
	c.run(largeWrites)
	event()
	c.run("check-app\ncheck")
	c.checkKeys()
}

// loseRack takes the rack of the absent nodes down, for longer than hints last.
func (c *largeCluster) loseRack() {
	absent := c.fault.absent
	c.during(func() {
		c.keepDown(c.inRack(rackOf(absent[0]))...)
		c.awaitNoticed()
		c.run("column" + largeWrites + "\nwait seconds=30")
	})
	c.during(func() { c.keepDown(absent...) })
}

// restartOneByOne restarts every node, rack by rack. A node is down until two more have gone down.
func (c *largeCluster) restartOneByOne() {
	absent := c.fault.absent
	for rack := range largeRacks {
		for _, i := range c.inRack((rackOf(absent[0]) + rack) % largeRacks) {
			if !slices.Contains(absent, i) {
				c.replaceOldestAbsent(i)
				c.sleep(ms(c.random, 0, 5000)) // so that only some restarts are noticed
			}
		}
		c.note("a rack has restarted")
	}
	c.awaitNoticed()
}

// awaitUpkeep ends the writes. Then repair and purging have to finish by themselves, while nodes take turns being down.
func (c *largeCluster) awaitUpkeep() {
	c.keys.stop()
	since := time.Now()
	unfinished := map[int]string{}
	for _, i := range c.members() {
		unfinished[i] = "it has been down"
	}
	for turn := 0; len(unfinished) > 0; turn++ {
		if turn == upkeepTurns {
			c.failf("upkeep", "after %v, these nodes have not finished: %v", time.Since(since), unfinished)
		}
		c.takeTurns()
		c.sleep(turnInterval)
		unpurged, why := c.unpurged(since), ""
		for _, i := range c.usable() {
			if unfinished[i] = cmp.Or(unpurged[ip(i)], c.unrepaired(i, since)); unfinished[i] == "" {
				delete(unfinished, i)
			}
			why = cmp.Or(why, unfinished[i])
		}
		c.note("%d nodes have yet to repair or purge. %.300s", len(unfinished), why)
	}
}

// unrepaired names a range of a node whose replicas have not all agreed since a time.
func (c *largeCluster) unrepaired(node int, since time.Time) string {
	for _, a := range c.nodes.all[node].alive().running().Agreements() {
		if !a.Agreed.After(since) {
			return fmt.Sprintf("%v of %s.%s is not repaired: %s", a.Range, a.Keyspace, a.Table, a.Problem)
		}
	}
	return ""
}

// unpurged returns, by address, one of purgedTables in which a node may still have a tombstone.
func (c *largeCluster) unpurged(since time.Time) map[string]string {
	reasons := map[string]string{}
	for _, t := range c.nodes.all[c.anyNode()].alive().running().Space(context.Background()).Tables {
		for _, host := range t.Unreported {
			reasons[host] = "it does not report"
		}
		for _, n := range t.Nodes {
			if slices.Contains(purgedTables, t.Keyspace+"."+t.Table) &&
				(n.Counted == nil || n.Counted.Before(since) || n.WaitingRows > 0) {
				reasons[n.Address] = fmt.Sprintf("%s.%s has %d rows to purge, and waits for: %s",
					t.Keyspace, t.Table, n.WaitingRows, t.WaitsFor)
			}
		}
	}
	return reasons
}

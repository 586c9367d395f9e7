package sim

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/vnodes/disk"
)

var largeNodes = flag.Int("nodes", 0, "the size of the cluster in TestLargeCluster and TestMessagesAtScale; 0: by the scale")

const (
	largeClusterSize = 100
	// firstLargeNode makes all numbers have three digits, so that they sort as their texts do.
	firstLargeNode = 101
	largeRacks     = 3
	// alwaysDown is how many nodes are down, once each rack has so many.
	alwaysDown = 2
	// mostWithHeartbeats is the size up to which a run uses heartbeats, so that its seed repeats. A larger cluster uses
	// memberlist.
	mostWithHeartbeats = 15
	// largeMoveLimit is how long the concurrent joins or decommissions of one step may take.
	largeMoveLimit = 10 * time.Minute
)

// largeCluster is a run of the whole-product test on many nodes in three racks.
type largeCluster struct {
	*productRun
	tokens int // of each node
	random *rand.Rand
	keys   *keyWriter // nil: none has started
}

// runLarge runs events on a cluster that has no nodes yet, and then the final check of the whole-product test.
func runLarge(t *testing.T, tokens int, memberlist bool, events func(*largeCluster)) {
	first := defaultStep(&clusterAction).with("seed", fmt.Sprint(*seed))
	first.action = &productAction{name: "large", run: func(r *productRun, _ productStep) stepOutcome {
		r.nodes.all = map[int]*productNode{}
		r.w.family.memberlist, r.w.history.omitsMessages = memberlist, true
		c := &largeCluster{productRun: r, tokens: tokens, random: r.w.rand("large")}
		defer func() { c.keys.stop() }()
		events(c)
		return stepRan
	}}
	result := runScript(t, productScript{first})
	if result.Failure != "" {
		t.Fatalf("seed %d: %s", *seed, result.Failure)
	}
	t.Logf("%.0f s of CPU, %v of virtual time", result.CPU, result.Virtual.Round(time.Second))
}

// changeSettings changes the settings of nodes that start from now on.
func (c *largeCluster) changeSettings(change func(*config.Config)) {
	c.w.configure = func(m *machine, settings *config.Config) {
		c.configure(m, settings)
		change(settings)
	}
}

// note shows the progress of a run, which takes minutes.
func (c *largeCluster) note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	c.w.history.say("LARGE %s", text)
	c.Logf("%v, %.0f s of CPU, %d members, %d down: %s",
		c.w.history.now().Round(time.Second), cpuSeconds(), len(c.ring), len(c.fault.absent), text)
}

func (c *largeCluster) anyNode() int { return pick(c.random, c.usable()...) }

// run runs steps of the whole-product test, each through a random node. None may be skipped or refused.
func (c *largeCluster) run(steps string) {
	script, err := parseScript("cluster\n" + steps)
	if err != nil {
		panic(err)
	}
	for _, step := range script[1:] {
		if _, ok := step.args["node"]; ok {
			step.args["node"] = strconv.Itoa(c.anyNode())
		}
		c.w.history.say("STEP %s", step)
		if outcome := step.action.run(c.productRun, step); outcome != stepRan {
			c.failf("refused", "%s: %s", step, outcome)
		}
		c.wakeClients()
	}
}

func rackOf(node int) int { return (node - firstLargeNode) % largeRacks }

// inRack returns the members of a rack.
func (c *largeCluster) inRack(rack int) []int {
	return slices.DeleteFunc(c.members(), func(i int) bool { return rackOf(i) != rack })
}

// growTo starts all missing nodes at once, with one seed node, and waits until they have joined.
func (c *largeCluster) growTo(size int) {
	seedNode := firstLargeNode
	if len(c.ring) > 0 {
		seedNode = c.anyNode()
	}
	var added []int
	for len(c.ring)+len(added) < size {
		n := c.newNode(firstLargeNode+len(c.nodes.all), "east", c.tokens)
		n.rack, n.join = fmt.Sprint("r", rackOf(n.i)), []int{seedNode}
		added = append(added, n.i)
	}
	c.start(added...)
	for _, i := range added {
		c.ring[i] = model.Node{DC: "east", Tokens: c.tokens}
	}
	c.awaitMoves()
	c.note("%d nodes have joined", len(added))
}

// shrinkTo decommissions nodes of the largest racks, all at once, and waits until they have left.
func (c *largeCluster) shrinkTo(size int) {
	count := len(c.ring) - size
	for range count {
		nodes := c.usable()
		c.random.Shuffle(len(nodes), func(a, b int) { nodes[a], nodes[b] = nodes[b], nodes[a] })
		i := slices.MaxFunc(nodes, func(a, b int) int { return len(c.inRack(rackOf(a))) - len(c.inRack(rackOf(b))) })
		delete(c.ring, i)
		c.moves.leaving = append(c.moves.leaving, i)
		c.change(model.Accept, c.anyNode(), "POST /v1/ring/"+ip(i)+"/decommission")
	}
	c.awaitMoves()
	c.note("%d nodes have left", count)
}

func (c *largeCluster) awaitMoves() {
	c.begun()
	c.await("move", largeMoveLimit, c.unsettled)
	c.settle()
}

// keepDown makes some nodes the absent ones. They go down before the others return, so the cluster is never whole.
// A node loses its power or is stopped.
func (c *largeCluster) keepDown(nodes ...int) {
	returning := slices.DeleteFunc(slices.Clone(c.fault.absent), func(i int) bool { return slices.Contains(nodes, i) })
	for _, i := range nodes {
		if c.random.IntN(2) == 0 {
			c.nodes.all[i].crash(disk.Cut{})
		} else {
			c.stop(i)
		}
	}
	c.fault.absent = slices.Concat(returning, nodes)
	c.start(returning...)
	c.fault.absent = slices.Clone(nodes)
	c.awaitContact()
}

// takeTurns replaces the absent nodes, one at a time, by nodes of the next rack.
func (c *largeCluster) takeTurns() {
	next := c.inRack((rackOf(c.fault.absent[0]) + 1) % largeRacks)
	for _, place := range c.random.Perm(len(next))[:alwaysDown] {
		c.replaceOldestAbsent(next[place])
	}
	c.awaitNoticed()
}

func (c *largeCluster) replaceOldestAbsent(node int) {
	c.keepDown(append(slices.Clone(c.fault.absent[1:]), node)...)
}

// awaitNoticed waits until all other nodes see the absent ones as down.
func (c *largeCluster) awaitNoticed() {
	c.await("no contact", startBound, func() string {
		for _, i := range c.usable() {
			for _, absent := range c.fault.absent {
				if c.nodes.all[i].alive().members.Alive(memberOf(c.metadata(i), absent).ID) {
					return fmt.Sprintf("node %d sees node %d up", i, absent)
				}
			}
		}
		return ""
	})
}

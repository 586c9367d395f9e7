package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/vnodes"
)

const (
	// mostMembers bounds the cluster's size, because heartbeats cost its square.
	mostMembers = 5
	// lastNode is the highest number of a node. With one digit, numbers sort as their texts do.
	lastNode = 9
	// sourceNode is the only node of the cluster that imports read from.
	sourceNode = 20
	// clockLead is how long after a start a node's timestamps may be ahead of its wall clock.
	clockLead = 5 * time.Second
)

// productNodes holds the machines of a run.
type productNodes struct {
	all     map[int]*productNode
	started time.Time // the last start of any
}

// productNode is a machine, and the settings that its node starts with.
type productNode struct {
	*machine
	client *client

	dc, rack          string
	tokens            int
	join, without     []int
	replace           int
	portShift         int // of storage_port and gossip_port
	manual            bool
	acceptsOutdated   bool
	autoSnapshot      bool
	purgeOff          bool
	logins, hadLogins bool
}

func addresses(nodes []int) (list []string) {
	for _, i := range nodes {
		list = append(list, ip(i))
	}
	return list
}

// configure implements world.configure.
func (r *productRun) configure(m *machine, c *config.Config) {
	n := r.nodes.all[m.i]
	*c = *config.Default()
	c.Listen, c.Data, c.ClusterName, c.CacheSize = ip(m.i), "/data", "sim", 8<<20
	c.Join, c.JoinWithout = r.seedsOf(n.join), addresses(n.without)
	c.StoragePort, c.GossipPort = c.StoragePort+n.portShift, c.GossipPort+n.portShift
	c.Datacenter, c.Rack, c.NumTokens = n.dc, n.rack, n.tokens
	c.AcceptOutdatedData, c.AutoSnapshot, c.SnapshotBeforeCleanup = n.acceptsOutdated, n.autoSnapshot, n.autoSnapshot
	c.AcceptDataLoss = n.replace != 0 || len(n.without) > 0
	c.DynamoDBPort = dynamoDBPort
	c.PurgeInterval = config.Duration(2 * time.Second)
	c.S3Port, c.PostgresPort = s3Port, postgresPort
	c.HTTPOrigins = []string{webOrigin}
	c.AntiEntropyTarget, c.AntiEntropyGrace = config.Duration(never), config.Duration(never)
	if factor := config.Duration(r.setup.number("slow") / usualSlowdown); factor > 1 { // as an operator would
		c.WriteRequestTimeout, c.ReadRequestTimeout = factor*c.WriteRequestTimeout, factor*c.ReadRequestTimeout
		c.RangeRequestTimeout *= factor
	}
	if m.i == sourceNode {
		c.ClusterName = "source"
	}
	if shuffles(m.i) {
		c.SQLShuffleRows = 1
	}
	if n.tokens == 0 {
		c.Weight = "0"
	}
	if n.replace != 0 {
		c.Replace = ip(n.replace)
	}
	if n.manual {
		c.Rebalance = "manual"
	}
	if c.AllowInsecure = n.hadLogins; n.logins {
		c.Authenticator, c.Authorizer = "PasswordAuthenticator", "CassandraAuthorizer"
	}
	if n.purgeOff {
		c.Purge = "off"
	}
	if r.setup.is("cold") {
		addColdDisk(m, c)
	}
	if r.setup.is("encrypt") {
		c.EncryptionKeyFile = "testdata/key.txt"
	}
	if r.setup.text("repair") == "soon" {
		c.AntiEntropyTarget, c.AntiEntropyGrace = config.Duration(30*time.Second), config.Duration(time.Second)
	}
	switch r.setup.text("hints") {
	case "short":
		c.MaxHintWindow = config.Duration(2 * time.Second)
	case "none":
		c.MaxHintsSizePerHost = 1
	}
}

// newNode adds a machine with an empty disk. It may take the address of one that was destroyed.
func (r *productRun) newNode(i int, dc string, tokens int) *productNode {
	m := newMachine(r.w, i)
	if old := r.nodes.all[i]; old != nil {
		m.mu.born = old.mu.born // ids derive from the address and the incarnation
	}
	r.slowDown(m)
	n := &productNode{machine: m, dc: dc, rack: "r1", tokens: tokens, client: &client{m: m, prepares: r.setup.is("prepare")}}
	n.client.mu.ids = map[string][16]byte{}
	r.nodes.all[i] = n
	for j, other := range r.nodes.all {
		var distance time.Duration // zero also replaces that of an earlier node at this address
		if other.dc != dc {
			distance = time.Duration(r.setup.number("distance")) * time.Millisecond
		}
		r.w.net.SetDistance(ip(i), ip(j), distance)
	}
	r.w.machines = append(r.w.machines, m)
	return n
}

// unusedNumber returns a number that no node has had, or 0.
func (r *productRun) unusedNumber() int {
	for i := 1; i <= lastNode; i++ {
		if r.nodes.all[i] == nil {
			return i
		}
	}
	return 0
}

func (r *productRun) startCluster(s productStep) stepOutcome {
	r.nodes.all = map[int]*productNode{}
	for _, dc := range []string{"east", "west"} {
		for range s.number(dc) {
			i := r.unusedNumber()
			r.newNode(i, dc, 2)
			r.ring[i] = model.Node{DC: dc, Tokens: 2}
		}
	}
	for i := range r.ring {
		r.nodes.all[i].join = r.members()
	}
	r.start(r.members()...)
	r.nodes.started = time.Time{} // a first start has no earlier timestamps to stay above
	r.moves.running = true
	r.settle()
	return stepRan
}

// start starts nodes. A start has to work.
func (r *productRun) start(nodes ...int) {
	var lives []*life
	for _, i := range nodes {
		time.Sleep(time.Millisecond + time.Duration(i))
		r.nodes.all[i].turnOn()
		lives = append(lives, r.nodes.all[i].alive())
	}
	for _, l := range lives {
		select {
		case <-l.started:
		case <-time.After(startBound):
			r.failf("start", "node %d has not started after %v", l.m.i, startBound)
		}
		if l.running() == nil {
			r.failf("start", "node %d: %v", l.m.i, l.mu.err)
		}
	}
	r.nodes.started = time.Now()
}

func (r *productRun) stop(i int) {
	if err := r.nodes.all[i].off(); err != nil {
		r.failf("stop", "node %d: %v", i, err)
	}
}

// reboot stops and starts a node, which then has its changed settings.
func (r *productRun) reboot(i int) {
	r.stop(i)
	r.start(i)
	r.awaitContact()
}

// awaitClocks waits until the timestamps that nodes give are the wall clock's again.
func (r *productRun) awaitClocks() { r.sleep(time.Until(r.nodes.started.Add(clockLead))) }

// members returns the numbers of the model's members, in order.
func (r *productRun) members() []int { return slices.Sorted(maps.Keys(r.ring)) }

// joined returns the members that do not wait for "ring apply".
func (r *productRun) joined() []int {
	return slices.DeleteFunc(r.members(), func(i int) bool { return r.ring[i].Waiting })
}

// usable returns the nodes that a client can work with. It is never empty.
func (r *productRun) usable() []int {
	return slices.DeleteFunc(r.joined(), r.faulty)
}

// coordinator returns the node that a step sends its requests to.
func (r *productRun) coordinator(s productStep) int { return chooseNode(s, "node", r.usable()) }

// metadata returns the metadata that a node has applied, or nil if the node is not running.
func (r *productRun) metadata(i int) *metalog.State {
	if l := r.nodes.all[i].alive(); l != nil && l.running() != nil {
		return l.running().MetadataState()
	}
	return nil
}

// memberOf finds a node in metadata.
func memberOf(st *metalog.State, i int) *metalog.Member {
	host := ip(i)
	for j := range st.Members {
		if m := &st.Members[j]; m.Address == host && m.State != vnodes.StateRemoving {
			return m
		}
	}
	return nil
}

// awaitContact waits until all members that no fault affects see each other, and have the same metadata.
func (r *productRun) awaitContact() {
	nodes := slices.DeleteFunc(r.members(), r.faulty)
	r.await("no contact", startBound, func() string {
		for _, i := range nodes {
			st, first := r.metadata(i), r.metadata(nodes[0])
			if st == nil || st.Epoch != first.Epoch {
				return fmt.Sprintf("node %d is not running, or lacks metadata", i)
			}
			for _, other := range append(slices.Clone(nodes), r.stillLeaving()...) {
				m := memberOf(st, other)
				if m != nil && !r.faulty(other) && !r.nodes.all[i].alive().members.Alive(m.ID) {
					return fmt.Sprintf("node %d sees node %d down", i, other)
				}
			}
		}
		return ""
	})
}

package purge

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// largeCluster is a leader's plans and the real metadata, with members that do their parts at once.
type largeCluster struct {
	*cluster
	t         *testing.T
	random    *rand.Rand
	mostSpans int
}

// deletedAt is the timestamp of a tombstone in every table of a largeCluster.
const deletedAt = 500

func newLargeCluster(t *testing.T, nodes, racks, tables int) *largeCluster {
	c, found := &largeCluster{cluster: &cluster{}, t: t, random: rand.New(rand.NewPCG(1, 2))}, &metalog.Founding{}
	for i := range nodes {
		found.Nodes = append(found.Nodes, c.newNode(i, racks))
	}
	c.mustPropose(t, metalog.Entry{Kind: metalog.EntryFound, Found: found, Upgrade: metalog.EntryVersion})
	changes := []schema.Change{
		{Op: schema.CreateKeyspace, Keyspace: "k", Class: "NetworkTopologyStrategy",
			Replication: map[string]string{"d": "3"}},
	}
	for i := range tables {
		changes = append(changes, schema.Change{Op: schema.CreateTable, Keyspace: "k", Name: fmt.Sprint("t", i),
			ID: [16]byte{1, byte(i >> 8), byte(i)}, Columns: []schema.ColumnDef{{Name: "k", Type: "int"}}})
	}
	for _, change := range changes {
		c.apply(&metalog.Entry{Kind: metalog.EntrySchema, Change: change.Append(nil)})
	}
	c.clear(t)
	return c
}

func (c *largeCluster) newNode(i, racks int) vnodes.Node {
	n := vnodes.Node{ID: vnodes.HostID{1, byte(i >> 8), byte(i)}, Address: fmt.Sprint("node", i), DC: "d",
		Rack: fmt.Sprint(i % racks), Weight: 16}
	for range n.Weight {
		n.Tokens = append(n.Tokens, vnodes.Token(c.random.Uint64()))
	}
	slices.Sort(n.Tokens)
	return n
}

// apply is a quick mustPropose for entries that keep the ring.
func (c *largeCluster) apply(e *metalog.Entry) {
	e.ID = [16]byte{0, 1, byte(c.state.Epoch >> 8), byte(c.state.Epoch)}
	var err error
	if c.state, _, err = metalog.Apply(c.state, e); err != nil || len(e.Append(nil)) > limits.Entry {
		c.t.Fatalf("an entry of %d bytes: %v", len(e.Append(nil)), err)
	}
	spans := 0
	for id, horizons := range c.state.Horizons.Split {
		spans += len(horizons) + len(c.state.Turns[id])
	}
	c.mostSpans = max(c.mostSpans, spans)
}

// lead proposes entries until nothing more can be done without the members that are down.
func (c *largeCluster) lead(down func(member int) bool) {
	p := &Purger{Options: Options{Now: func() int64 { return time.Now().UnixMicro() }}}
	p.mu.clock, p.mu.tables = newSteadyClock(0, p.Now()), map[row.StorageID]*table{}
	up := report{More: moreReport{HintWindow: 1, CleanedUp: true}, byTable: map[row.StorageID]tableReport{}}
	for _, t := range tablesOf(c.state) {
		census := storeapi.Census{Due: deletedAt, Newest: deletedAt, NewestDue: deletedAt}
		up.byTable[t.Storage] = tableReport{Census: census, Limit: 2 * deletedAt, Watched: true, Swept: 1 << 60}
		p.mu.tables[t.Storage] = &table{}
	}
	for before := uint64(0); before != c.state.Epoch; {
		before = c.state.Epoch
		up.More.Delivered, _ = c.state.ConfirmedByAll()
		reports := slices.Repeat([]report{up}, len(c.state.Members))
		for i := range reports {
			if down(i) {
				reports[i] = report{err: errors.New("down")}
			}
		}
		s := newSurvey(c.state, reports)
		if e := s.confirmations(); e != nil {
			c.apply(e)
			continue
		}
		for _, e := range s.entries(p.raises(s)) {
			c.apply(e)
		}
	}
}

func (c *largeCluster) purged() bool {
	waits := func(t *schema.Table) bool { return Of(c.state, t).Horizon < deletedAt }
	return !slices.ContainsFunc(tablesOf(c.state), waits)
}

func TestLargeClusterThatIsNeverWhole(t *testing.T) {
	testscale.RequireCIOrRace(t)
	const tables, maxOutages = 300, 20
	sizes, layouts := []int{100}, []int{3}
	if testscale.AtLeast(testscale.Full) {
		sizes, layouts = []int{100, 1000}, []int{3, 10}
	}
	for _, nodes := range sizes {
		for _, racks := range layouts {
			c := newLargeCluster(t, nodes, racks, tables)
			c.apply(&metalog.Entry{Kind: metalog.EntryConfirm, Deferred: []row.StorageID{1, tables}})
			c.lead(func(i int) bool { return i%racks == 0 })
			outages := 1
			for ; !c.purged() && outages < maxOutages; outages++ {
				pair := c.random.Perm(nodes)[:2]
				c.lead(func(i int) bool { return slices.Contains(pair, i) })
			}
			t.Logf("%d nodes in %d racks: %d outages, at most %d spans, a snapshot of %d bytes",
				nodes, racks, outages, c.mostSpans, len(c.state.Append(nil)))
			if !c.purged() {
				t.Error("purging has not finished")
			}
		}
	}
}

func TestAbsentMemberHoldsItsPresentAndFormerRanges(t *testing.T) {
	c := newLargeCluster(t, 12, 3, 1)
	owned := func() row.Spans[bool] {
		place := c.state.Ring.Place(c.state.Catalog.Keyspaces["k"].Replication)
		return row.TokensOf(place.Owned(c.state.Members[0].ID)...)
	}
	held := owned()
	move := func(step metalog.Step) {
		c.mustPropose(t, metalog.Entry{Kind: metalog.EntryMove, Steps: []metalog.Step{step}})
		c.mustPropose(t, metalog.Entry{Kind: metalog.EntrySettle, Ring: c.state.RingEpoch})
		held = row.Union(held, owned())
	}
	move(metalog.Step{Host: c.state.Members[9].ID, From: vnodes.StateNormal, To: vnodes.StateLeaving})
	joiner := c.newNode(12, 3)
	joins := metalog.Step{Host: joiner.ID, From: vnodes.StateWaiting, To: vnodes.StateJoining, Tokens: joiner.Tokens}
	joiner.State, joiner.Tokens = vnodes.StateWaiting, nil
	c.mustPropose(t, metalog.Entry{Kind: metalog.EntryAddMember, Node: joiner})
	move(joins)
	c.lead(func(i int) bool { return i == 0 })
	waiting := row.MapSpans(c.state.Horizons.Spans(1), func(h row.Horizon) bool { return h.Agreed < deletedAt })
	if !slices.Equal(waiting, held) || slices.Equal(held, owned()) {
		t.Errorf("these tokens wait:\n%v\nwant:\n%v", waiting, held)
	}
}

func TestIdleLeaderAsksFewMembers(t *testing.T) {
	const looks = 1000
	for _, nodes := range []int{10, 100, 1000} {
		st, quiet, asked := &metalog.State{Members: make([]metalog.Member, nodes)}, lull{}, 0
		for look := range eagerLooks + looks {
			if !quiet.skips(st, func(vnodes.HostID) bool { return true }) && look >= eagerLooks {
				asked += nodes
			}
		}
		if asked != looks*idleQuestions || quiet.skips(st, func(vnodes.HostID) bool { return false }) {
			t.Errorf("%d nodes: %d questions, or none after a change", nodes, asked)
		}
	}
}

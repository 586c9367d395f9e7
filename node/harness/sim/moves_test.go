package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// Rows 4, 22 and 23 of the fault table, as far as nodes leave: while the sessions work machines leave, are destroyed and removed or replaced, others join, and the number of copies
// changes, as it comes one after the other or at once; and whoever is needed for that fails meanwhile.

const (
	kindLeave     kind = "leave"     // a machine hands its ranges over and is off for good; met if it left while the sessions worked
	kindDestroy   kind = "destroy"   // a machine is gone with its disk, and others take its ranges
	kindReplace   kind = "replace"   // who[0] is gone with its disk, and who[1], which was off until then, takes its place
	kindReplicate kind = "replicate" // the workloads' keyspace keeps another number of copies
	kindCancel    kind = "cancel"    // all moves are called off, and a moment later who waits joins after all
)

// moveBound is how long a move may take when the sessions have ended, with all that fails meanwhile.
const moveBound = 3 * time.Minute

func movesShape(r *rand.Rand, c *conf) {
	c.joiners = 1
	c.nodes = 5 + r.IntN(2)
	for len(c.tokens) < c.nodes {
		c.tokens = append(c.tokens, 0)
	}
	for i := range c.tokens {
		c.tokens[i] = 3 // who replaces another has as many
	}
	c.busy += 10 * time.Second
	c.reread = r.IntN(2) == 0
	if r.IntN(2) == 0 { // what is not where it has to be after a move stays lost
		onlyReads(c)
	}
}

// movesFaults: of four founders or more one leaves or two, one is destroyed at most, and two stay whatever comes.
func movesFaults(r *rand.Rand, c *conf) (list []*fault) {
	list = append(list, mildLoss(r, c))
	c.rf = min(c.rf, 3) // as many nodes stay at least
	who := shuffled(r, all(c)[:c.founders()])
	joiner, begin := c.nodes, c.busy/6
	at := func() time.Duration { return begin + ms(r, 0, int(c.busy/2/time.Millisecond)) }
	kept := c.rf >= 3 && (c.level == consistency.Quorum || c.level == consistency.LocalQuorum) // by another machine, whatever one held
	what, copies := r.IntN(4), 1
	if what < 2 && kept {
		copies = 2
	} else {
		what = 2
	}
	if c.level == consistency.Two {
		copies = 2
	}
	switch what {
	case 0:
		list = append(list, &fault{kind: kindReplace, at: at(), last: c.busy, who: []int{who[0], joiner}})
	case 1:
		list = append(list, &fault{kind: kindDestroy, at: at(), last: c.busy, who: who[:1]}, &fault{kind: kindJoin, at: at(), last: c.busy / 2, who: []int{joiner}})
	default:
		list = append(list, &fault{kind: kindLeave, at: at(), last: c.busy, who: who[:1]}, &fault{kind: kindJoin, at: at(), last: c.busy / 2, who: []int{joiner}})
	}
	if c.founders() > 4 && r.IntN(2) == 0 {
		list = append(list, &fault{kind: kindLeave, at: at(), last: c.busy, who: who[1:2]})
	}
	if r.IntN(2) == 0 {
		list = append(list, &fault{kind: kindReplicate, at: at(), last: c.busy, after: copies + r.IntN(4-copies)})
	}
	for range r.IntN(3) {
		list = append(list, &fault{kind: kindCancel, at: at(), last: ms(r, 0, 3000)})
	}
	for range 1 + r.IntN(4) {
		f := aroundJoin(r, c, joiner)
		f.who = []int{1 + r.IntN(c.nodes)}
		f.at = at()
		list = append(list, f)
	}
	return list
}

// present are the machines that are not gone for good.
func (w *world) present() (list []*machine) {
	for _, m := range w.machines {
		if !m.gone() {
			list = append(list, m)
		}
	}
	return list
}

func (m *machine) gone() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.closed
}

func (m *machine) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.closed = true
}

// ask has something done with a machine through one of the others, until one of them does it. An error is that nobody did in time.
func (w *world) ask(of *machine, bound time.Duration, do func(ctx context.Context, n *node.Node, id vnodes.HostID) error) (why error) {
	why = fmt.Errorf("nobody is up")
	for begun := time.Now(); time.Since(begun) < bound; time.Sleep(poll) {
		for _, m := range w.present() {
			l := m.alive()
			if m == of || l == nil || l.running() == nil {
				continue
			}
			id, ok := memberAt(l.running(), ip(of.i))
			if !ok {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			why = do(ctx, l.running(), id)
			cancel()
			if why == nil {
				return nil
			}
		}
	}
	return why
}

func memberAt(n *node.Node, address string) (id vnodes.HostID, ok bool) {
	for _, m := range n.Status().Nodes {
		if m.Address == address {
			id, err := vnodes.ParseHostID(m.HostID)
			return id, err == nil
		}
	}
	return id, false
}

// leave has a machine leave; it turns itself off.
func (w *world) leave(f *fault) {
	m, begun := w.machines[f.who[0]-1], time.Now()
	err := w.ask(m, f.last, func(ctx context.Context, n *node.Node, id vnodes.HostID) error { return n.Decommission(ctx, id, false) })
	if err != nil {
		w.history.say("machine %d stays: %v", m.i, err)
		return
	}
	for !m.gone() {
		if time.Since(begun) > f.last+moveBound {
			w.fail("machine %d has not left after %v", m.i, time.Since(begun))
			return
		}
		if time.Since(begun) > f.last { // it may have been called off
			_ = w.ask(m, poll, func(ctx context.Context, n *node.Node, id vnodes.HostID) error { return n.Decommission(ctx, id, false) })
		}
		m.turnOn() // whatever befell it meanwhile
		time.Sleep(poll)
	}
	w.history.say("machine %d: left after %v", m.i, time.Since(begun))
	w.met(f.kind)
}

// destroy takes a machine away for good and has the others do without it.
func (w *world) destroy(f *fault) {
	m := w.machines[f.who[0]-1]
	m.close()
	m.crash(disk.Cut{})
	if err := w.ask(m, f.last+moveBound, func(ctx context.Context, n *node.Node, id vnodes.HostID) error { return n.Remove(ctx, id) }); err != nil && !w.forgotten(m) {
		w.fail("machine %d is not removed: %v", m.i, err)
		return
	}
	w.met(f.kind)
}

// forgotten reports whether all run, and none knows a machine: who removed it may have lost power before it said so.
func (w *world) forgotten(m *machine) bool {
	nodes, why := w.nodes()
	return why == "" && !slices.ContainsFunc(nodes, func(n *node.Node) bool { _, ok := memberAt(n, ip(m.i)); return ok })
}

// replace takes a machine away for good and puts another in its place.
func (w *world) replace(f *fault) {
	old, next := w.machines[f.who[0]-1], w.machines[f.who[1]-1]
	old.close()
	old.crash(disk.Cut{})
	next.replaces = old
	w.join(&fault{kind: f.kind, who: f.who[1:], last: f.last})
}

// cancel calls moves off, if there are any, and has them begin again.
func (w *world) cancel(f *fault) {
	for _, m := range w.present() {
		l := m.alive()
		if l == nil || l.running() == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		err := l.running().Cancel(ctx)
		cancel()
		if err == nil {
			w.met(f.kind)
			break
		}
	}
	time.Sleep(f.last | 1)
	for begun := time.Now(); time.Since(begun) < moveBound; time.Sleep(poll) { // who was called off waits until somebody says so
		for _, m := range w.present() {
			l := m.alive()
			if l == nil || l.running() == nil {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			err := l.running().Apply(ctx)
			cancel()
			if err == nil {
				return
			}
		}
	}
	w.fail("nobody has those join that wait")
}

// replicate changes how many copies there are.
func (w *world) replicate(f *fault) {
	cql := fmt.Sprintf("ALTER KEYSPACE check WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}", f.after)
	for begun := time.Now(); time.Since(begun) < f.last+moveBound; time.Sleep(poll) {
		for _, m := range w.present() {
			c := &client{m: m}
			if r := c.Run(context.Background(), &history.Statement{CQL: cql, Level: consistency.One}); r.Err == nil {
				w.setCopies(f.after)
				w.met(f.kind)
				return
			}
		}
	}
	w.fail("nobody takes %s", cql)
}

func (w *world) setCopies(n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.conf.rf = n
}

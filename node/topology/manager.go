package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/fault"
	"github.com/nodedb/nodedb/vnodes/metrics"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// retryMove is how long a node waits before it tries a step again.
	retryMove = 500 * time.Millisecond
	// lookAgain is how often a node looks at the ring that has nothing to do: a voter may be gone for long.
	lookAgain = 30 * time.Second
	// moveStagger is how long each member leaves to those before it what any of them can do.
	moveStagger = 2 * time.Second
	// retryRefused is how long a node waits before it asks again for a place that it was refused, or tries to clean up again.
	retryRefused = 2 * time.Second
	// voterPatience is how long a voter may be down before another member takes its place.
	voterPatience = 10 * time.Minute
)

// ErrLeft says that this node has left its cluster, as it was asked to: others hold all that it had.
var ErrLeft = errors.New("this node has left the cluster; its data directory can be deleted")

// moves is this node's part in moving ranges.
//
// Ranges move in two entries of the metadata log (vnodes/DESIGN.md): one by which new owners stand beside the old, and one by which they own alone. Any number of members begin
// at any time, each by an entry of its own. Between the two each node takes what the new ring gives it (take.go), and says so in its status; whoever sees that all have
// proposes the second entry. Nothing of this is kept but in the log and in the data, so a node that was stopped at any point goes on when it is back.
type moves struct {
	warned uint64        // the ring whose losses were logged
	taken  uint64        // the ring of which this node has all that it takes
	clean  atomic.Uint64 // the ring of which it holds nothing but what it owns
	first  uint64        // the ring that was seen last, and since when
	since  time.Time
	member vnodes.NodeState
	down   map[vnodes.HostID]time.Time // voters
	copied copied
	// resumed: this process found a move under way, of which an earlier one may have copied much.
	resumed bool
	held    bool // somebody called this node's join off
	// resettling: this process has asked for the place that its settings want.
	resettling bool
	refused    error // why it was last refused that place, and when
	refusedAt  time.Time
	handover   handover
	told       string // why a step isn't done yet
	toldAt     time.Time
	received   metrics.Counter        // bytes of sorted files
	forwarded  metrics.Counter        // hints
	waitsFor   atomic.Pointer[string] // what the last step said, for other goroutines; nil: nothing
}

// moveProgress is what a node tells of its part.
type moveProgress struct {
	ring, taken  uint64
	ranges, done int
}

// settle does this node's part for as long as it runs.
func (n *Node) settle(ctx context.Context) {
	n.moves.down = map[vnodes.HostID]time.Time{}
	if st := n.log.State(); st.Moving() {
		m, ok := st.Member(n.cluster.self)
		n.moves.resumed = ok && m.State != vnodes.StateWaiting
	}
	for ctx.Err() == nil {
		st := n.log.State()
		m, ok := st.Member(n.cluster.self)
		if !ok || m.State == vnodes.StateRemoving {
			n.gone()
			return
		}
		if was := n.moves.member; was != m.State && (was.Moving() || was == vnodes.StateWaiting || m.State.Moving()) {
			n.logger.Info("joining or leaving", "from", was, "to", m.State)
		}
		if n.moves.member == vnodes.StateJoining && m.State == vnodes.StateWaiting {
			n.moves.held = true
			n.told.Store(false)
		}
		n.moves.member = m.State
		if n.moves.first != st.RingEpoch {
			n.moves.first, n.moves.since = st.RingEpoch, time.Now()
		}
		wait, err := n.advance(ctx, st, m)
		n.moves.tell(ctx, n.logger, err)
		select {
		case <-ctx.Done():
		case <-n.ringNews:
		case <-time.After(wait):
		}
	}
}

// tell logs why a step isn't done yet, unless it was said lately.
func (m *moves) tell(ctx context.Context, logger *slog.Logger, err error) {
	if err == nil {
		m.waitsFor.Store(nil)
	} else {
		m.waitsFor.Store(new(err.Error()))
	}
	if err == nil || ctx.Err() != nil || m.told == err.Error() && time.Since(m.toldAt) < sayAgain {
		return
	}
	m.told, m.toldAt = err.Error(), time.Now()
	logger.Info("ranges move: step not done yet", "why", err)
}

// gone ends a node that is no member any more.
func (n *Node) gone() {
	if n.moves.member == vnodes.StateLeaving {
		n.fatal(ErrLeft)
		return
	}
	n.fatal(errors.New("this node was removed from the cluster; wipe its data directory to join as a new one"))
}

// advance does what the ring asks of this node now, and says when to look again. A node whose own change is refused
// still does its part in the changes of others.
func (n *Node) advance(ctx context.Context, st *metalog.State, m *metalog.Member) (wait time.Duration, err error) {
	wait, own := n.beginOwnChange(ctx, st, m)
	switch {
	case n.log.State().RingEpoch != st.RingEpoch:
		return retryMove, own
	case own != nil && fault.Planted("node/refused-change-blocks-others") && m.State == vnodes.StateNormal:
		return wait, own
	case m.State == vnodes.StateWaiting && st.Moving():
		return wait, own
	case st.Moving():
		if err = n.take(ctx, st); err == nil {
			err = n.end(ctx, st)
		}
		return retryMove, errors.Join(own, err)
	}
	if m.State != vnodes.StateWaiting {
		if err := n.keepVoters(ctx, st); err != nil {
			return wait, errors.Join(own, err)
		}
	}
	n.moves.resumed = false
	if err := n.dropForeign(ctx, st); err != nil { // a node that waits may hold ranges of a join that was cancelled
		return min(wait, retryRefused), errors.Join(own, err)
	}
	return wait, own
}

// beginOwnChange begins the join, or the change of weight or rack, that this node's settings ask for.
func (n *Node) beginOwnChange(ctx context.Context, st *metalog.State, m *metalog.Member) (wait time.Duration, err error) {
	switch {
	case m.State == vnodes.StateWaiting && (n.Config.Rebalance == "manual" || n.moves.held) && !n.told.Load():
		return lookAgain, errors.New("this node is a member and waits for nodedb ring apply")
	case m.State == vnodes.StateWaiting:
		return retryMove, n.join(ctx, st, m)
	case m.State != vnodes.StateNormal || n.placed(m):
		return lookAgain, nil
	case n.moves.resettling:
		return lookAgain, n.resettle(ctx, st, m) // says that it was cancelled
	}
	if n.moves.refused == nil || time.Since(n.moves.refusedAt) >= retryRefused {
		n.moves.refused = n.resettle(ctx, st, m)
		n.moves.refusedAt = time.Now()
	}
	return retryRefused, n.moves.refused
}

// join begins this node's own move into the ring.
func (n *Node) join(ctx context.Context, st *metalog.State, m *metalog.Member) error {
	steps, err := n.replacing(st, m)
	if err != nil {
		return err
	}
	mine := metalog.Step{Host: m.ID, From: m.State, To: vnodes.StateJoining}
	if len(steps) > 0 {
		if replaced, _ := st.Member(steps[0].Host); replaced.State == vnodes.StateNormal && replaced.Weight > 0 {
			place := replaced.Now()
			mine.Place = &place
		}
	} else if tokens := n.wantedTokens(ctx, st); tokens != m.Weight {
		if mine.Place = (&vnodes.Place{Rack: m.Rack, Weight: tokens}); tokens == 0 {
			mine.To = vnodes.StateNormal
		}
	}
	steps = append(steps, mine)
	if err := n.fitsDisks(st, steps...); err != nil {
		return err
	}
	_, _, err = n.log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryMove, Steps: steps})
	return err
}

// rank is how many live members come before this one: what any of them can do, the first does.
func (n *Node) rank(st *metalog.State) (before int) {
	for i := range st.Members {
		switch m := &st.Members[i]; {
		case m.ID == n.cluster.self:
			return before
		case m.State != vnodes.StateWaiting && m.State != vnodes.StateRemoving && n.cluster.Alive(m.ID):
			before++
		}
	}
	return before
}

// end proposes the entry that ends all moves of a ring, once every node has what it takes. Who takes something looks at once, and the others each a little later.
func (n *Node) end(ctx context.Context, st *metalog.State) error {
	taking := takers(st)
	if time.Since(n.moves.since) < time.Duration(n.rank(st))*moveStagger && !taking[n.cluster.self] {
		return nil
	}
	if missing := n.notTaken(ctx, st, taking); len(missing) > 0 && !fault.Planted("node/moves-end-too-early") {
		return fmt.Errorf("waiting for %s", namesOf(missing))
	}
	if err := n.keepVoters(ctx, st); err != nil {
		return err
	}
	_, _, err := n.log.Propose(ctx, &metalog.Entry{Kind: metalog.EntrySettle, Ring: st.RingEpoch})
	if errors.Is(err, metalog.ErrInvalid) && n.log.State().RingEpoch != st.RingEpoch {
		return nil // another was first, or more moves began
	}
	if err == nil {
		n.logger.Info("ranges have moved", "ring", st.RingEpoch)
	}
	return err
}

// notTaken asks those that take ranges, or hand something over, whether they are done, and names the others.
func (n *Node) notTaken(ctx context.Context, st *metalog.State, taking map[vnodes.HostID]bool) (missing []string) {
	asked := make([]*vnodes.Node, 0, len(st.Members))
	for i := range st.Members {
		if m := &st.Members[i].Node; m.State != vnodes.StateNormal && m.State != vnodes.StateWaiting && m.State != vnodes.StateRemoving || taking[m.ID] {
			asked = append(asked, m)
		}
	}
	done := make(chan *vnodes.Node, len(asked))
	for _, m := range asked {
		n.askStatus(m, statusTimeout, func(r report, err error) {
			if err != nil || r.Taken != st.RingEpoch {
				done <- m
				return
			}
			done <- nil
		})
	}
	for range asked {
		select {
		case m := <-done:
			if m != nil {
				missing = append(missing, m.Address)
			}
		case <-ctx.Done():
			return append(missing, "an answer")
		}
	}
	slices.Sort(missing)
	return missing
}

// progressed counts a range that was copied.
func (n *Node) progressed() {
	for {
		was := n.progress.Load()
		now := *was
		now.done++
		if n.progress.CompareAndSwap(was, &now) {
			return
		}
	}
}

// keepVoters has members become voters until there are enough, one at a time. One that leaves, or was down for long, makes place for another.
func (n *Node) keepVoters(ctx context.Context, st *metalog.State) error {
	for ctx.Err() == nil {
		e, ok := metalog.NextVoter(st, n.spent(st))
		if !ok || time.Since(n.moves.since) < time.Duration(n.rank(st))*moveStagger {
			return nil
		}
		next, _, err := n.log.Propose(ctx, &e)
		if err != nil {
			return fmt.Errorf("voters not changed: %w", err)
		}
		st = next
	}
	return nil
}

// spent gives the voters that others should take the place of.
func (n *Node) spent(st *metalog.State) func(vnodes.HostID) bool {
	for _, id := range st.Voters {
		if n.cluster.Alive(id) {
			delete(n.moves.down, id)
		} else if n.moves.down[id].IsZero() {
			n.moves.down[id] = time.Now()
		}
	}
	return func(id vnodes.HostID) bool {
		since, down := n.moves.down[id]
		return down && time.Since(since) > voterPatience || !down && !n.cluster.Alive(id)
	}
}

// Decommission has a member leave: others take its ranges while it serves, and then it is no member any more. back calls that off.
func (n *Node) Decommission(ctx context.Context, id vnodes.HostID, back bool) error {
	if err := n.log.CatchUp(ctx); err != nil {
		return err
	}
	st := n.log.State()
	m, ok := st.Member(id)
	if !ok {
		return fmt.Errorf("%w: %s is no member", metalog.ErrInvalid, id)
	}
	step := metalog.Step{Host: id, From: vnodes.StateNormal, To: vnodes.StateLeaving}
	switch {
	case back:
		step.From, step.To = step.To, step.From
	case m.State == vnodes.StateLeaving:
		return nil
	case m.State != vnodes.StateNormal:
		return fmt.Errorf("%w: %s is %s; one that has not joined yet is given up by remove", metalog.ErrInvalid, m.Address, m.State)
	case !n.cluster.Alive(id):
		return fmt.Errorf("%w: %s is down and can't hand its data over: start it again, or remove it if it is gone for good", metalog.ErrInvalid, m.Address)
	default:
		if err := roomWithout(st, m); err != nil && len(m.Tokens) > 0 {
			return err
		}
		if err := n.fitsDisks(st, step); err != nil {
			return err
		}
	}
	_, err := n.proposeStep(ctx, step)
	return err
}

// roomWithout refuses that a member leaves where a keyspace keeps as many copies as there are nodes: then one would be lost.
func roomWithout(st *metalog.State, leaving *metalog.Member) error {
	left, inDC := 0, 0
	for i := range st.Members {
		if m := &st.Members[i]; m.ID != leaving.ID && (m.State == vnodes.StateNormal || m.State == vnodes.StateJoining) && len(m.Then().Tokens) > 0 {
			if left++; m.DC == leaving.DC {
				inDC++
			}
		}
	}
	var full []string
	for name, ks := range st.Catalog.Keyspaces {
		copies, nodes := ks.Replication.Factor, left
		if len(ks.Replication.Datacenters) > 0 {
			copies, nodes = ks.Replication.Datacenters[leaving.DC], inDC
		}
		if copies == nodes+1 && len(ks.Tables) > 0 && !schema.IsInternalKeyspace(name) { // those follow the cluster's size
			full = append(full, fmt.Sprintf("%s (%d)", name, copies))
		}
	}
	if len(full) == 0 {
		return nil
	}
	slices.Sort(full)
	return fmt.Errorf("%w: without %s there are fewer nodes than these keyspaces keep copies: %s. Add a node first, or lower their replication by ALTER KEYSPACE",
		metalog.ErrInvalid, leaving.Address, strings.Join(full, ", "))
}

// Remove gives a member up for good. One that has not joined yet makes place in the line; the ranges of one that has go to others, who copy them from its other replicas. Its
// host id is never admitted again.
func (n *Node) Remove(ctx context.Context, id vnodes.HostID) error {
	_, err := n.remove(ctx, id)
	return err
}

// remove is Remove, and returns what is lost with all members that are being removed.
func (n *Node) remove(ctx context.Context, id vnodes.HostID) ([]LostKeyspace, error) {
	if err := n.log.CatchUp(ctx); err != nil {
		return nil, err
	}
	st := n.log.State()
	m, ok := st.Member(id)
	switch {
	case !ok || m.State == vnodes.StateWaiting || m.State == vnodes.StateJoining:
		_, _, err := n.log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryRemoveMember, Host: id})
		return nil, err
	case m.State == vnodes.StateJoiningRead: // of an older log: back first
		step := metalog.Step{Host: id, From: m.State, To: vnodes.StateWaiting}
		if _, _, err := n.log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryMove, Steps: []metalog.Step{step}}); err != nil {
			return nil, err
		}
		return n.remove(ctx, id)
	case m.State == vnodes.StateRemoving:
		return lossesOf(st), nil
	case n.cluster.Alive(id):
		return nil, fmt.Errorf("%w: %s is up: it has to leave first, so that its data moves; see nodedb decommission", metalog.ErrInvalid, m.Address)
	}
	step := metalog.Step{Host: id, From: m.State, To: vnodes.StateRemoving}
	if err := n.fitsDisks(st, step); err != nil {
		return nil, err
	}
	next, err := n.proposeStep(ctx, step)
	if err != nil {
		return nil, err
	}
	n.warnOfLoss(next)
	return lossesOf(next), nil
}

// replacing gives the step of the member whose place this one takes, if it was started to do so.
func (n *Node) replacing(st *metalog.State, m *metalog.Member) ([]metalog.Step, error) {
	id, err := system{n.engine}.replaces()
	if err != nil || id.IsZero() {
		return nil, err
	}
	old, ok := st.Member(id)
	switch {
	case !ok:
		return nil, nil // removed meanwhile: its ranges are others' already
	case n.cluster.Alive(id):
		return nil, fmt.Errorf("%s, which this node is to replace, is up: stop it, or start this node without --replace in an empty data directory", old.Address)
	case old.State == vnodes.StateRemoving:
		return nil, nil
	}
	return []metalog.Step{{Host: id, From: old.State, To: vnodes.StateRemoving}}, nil
}

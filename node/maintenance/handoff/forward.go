package handoff

import (
	"errors"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/hints"
	"github.com/nodedb/nodedb/vnodes"
)

// A hint can be the only copy of a write at consistency level ANY. It is forwarded to the partition's current replicas
// whenever delivery to its own target would not keep it:
//
//   - the target is no replica of the partition any more, or departs. A departing replica may have been streamed already.
//   - the target is down and this node is being decommissioned, so that it can't wait for the target.
//
// A forwarded hint is done once an old replica and a new replica have applied it, as a write at ONE is. Then it survives
// whether the move ends or is cancelled.

// errNoReplicaUp keeps a forwarded hint pending.
var errNoReplicaUp = errors.New("no replica of the hint's partition is up")

// forwarding is one hint on its way to all live replicas.
type forwarding struct {
	hint
	replicas *vnodes.Replicas

	mu      sync.Mutex
	awaited int
	applied []*vnodes.Node
	err     error // of some replica that failed
}

// answer records one replica's answer, and reports whether it was the last.
func (f *forwarding) answer(from *vnodes.Node, err error) (last bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		f.applied = append(f.applied, from)
	} else if f.err == nil || errors.Is(f.err, hints.ErrRefused) { // a failure that may pass keeps the hint
		f.err = err
	}
	f.awaited--
	return f.awaited == 0
}

// isSafe reports whether a write that some nodes have applied survives both outcomes of a move.
func isSafe(r *vnodes.Replicas, applied []*vnodes.Node) bool {
	has := func(m *vnodes.Node) bool { return vnodes.Includes(applied, m.ID) }
	returns := func(m *vnodes.Node) bool { return m.State != vnodes.StateRemoving }
	return slices.ContainsFunc(r.New, has) && (slices.ContainsFunc(r.Old, has) || !slices.ContainsFunc(r.Old, returns))
}

// forwardHints sends hints to the live replicas of their partitions, in one message to each node.
func (d *Deliverer) forwardHints(view *view.View, all []*forwarding, done func(i int, err error)) {
	var targets []*vnodes.Node
	byTarget := map[vnodes.HostID][]*forwarding{}
	for _, f := range all {
		for _, m := range f.replicas.All() {
			if m.State == vnodes.StateRemoving || !d.Cluster.Alive(m.ID) {
				continue
			}
			if byTarget[m.ID] == nil {
				targets = append(targets, m)
			}
			byTarget[m.ID] = append(byTarget[m.ID], f)
			f.awaited++
		}
		if f.awaited == 0 {
			done(f.index, errNoReplicaUp)
		}
	}
	for _, to := range targets {
		batch := byTarget[to.ID]
		mutations := make([][]byte, len(batch))
		for i, f := range batch {
			mutations[i] = f.mutation
		}
		d.Coordinator.SendHints(d.Hints.Tag(), view, to, mutations, hintTimeout, func(i int, err error) {
			if f := batch[i]; f.answer(to, d.hintOutcome(to, &f.hint, err)) {
				d.endForwarding(view, f, func(err error) { done(f.index, err) })
			}
		})
	}
}

// endForwarding judges a hint that all live replicas have answered. The new replicas that missed it get hints of their
// own, unless this node is leaving: then they are left to repair.
func (d *Deliverer) endForwarding(view *view.View, f *forwarding, done func(error)) {
	if !isSafe(f.replicas, f.applied) {
		if f.err == nil {
			f.err = errNoReplicaUp
		}
		done(f.err)
		return
	}
	d.Forwarded.Inc()
	var keep func(rest []*vnodes.Node)
	keep = func(rest []*vnodes.Node) {
		switch {
		case len(rest) == 0 || view.IsLeaving(d.Self):
			done(nil)
		case vnodes.Includes(f.applied, rest[0].ID):
			keep(rest[1:])
		default: // the store counts a hint that it can't keep, and tells repair
			d.Hints.Add(rest[0].ID, f.mutation, func(error) { keep(rest[1:]) })
		}
	}
	keep(f.replicas.New)
}

package antientropy

import (
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/vnodes"
)

// fewReplicas is the most replicas that are all compared whenever one of them is suspected. A lookup table has one on
// every node, so a rolling restart would cost the square of the cluster's size.
const fewReplicas = 9

// suspectedPeers returns the replicas to which an urgent turn of a task can be limited, or nil. REQUIRES: mu.
func (r *Repairer) suspectedPeers(t *task) []stream.Peer {
	suspected := func(id vnodes.HostID) bool {
		return r.mu.suspects[id].After(t.caughtUp) && r.mu.suspects[id].After(t.record.Compared)
	}
	if !r.mu.urgent || len(t.owners) <= fewReplicas || t.failed || suspected(r.Self) {
		return nil
	}
	peers, _ := r.peersOf(t)
	return slices.DeleteFunc(peers, func(p stream.Peer) bool { return !suspected(p.ID) })
}

// catchUp compares the task that next just gave with its suspected replicas alone, and releases it. It returns false if
// all replicas have to be compared, as when a suspected replica had rows that this node lacked.
func (r *Repairer) catchUp(ctx context.Context, t *task) bool {
	begun := r.Now()
	r.mu.Lock()
	peers := r.suspectedPeers(t)
	r.mu.Unlock()
	if len(peers) == 0 {
		return false
	}
	out, _, err := r.session(ctx, t, begun, peers, nil, nil)
	compared := err == nil && len(out.Failed) == 0
	r.count(out, compared, false)
	if !compared || out.Fetched > 0 {
		r.mu.Lock()
		defer r.mu.Unlock()
		t.failed = true
		return false
	}
	if agreed := r.noteCaughtUp(t, peers, begun); agreed != nil {
		all, _ := r.peersOf(t)
		r.tell(all, agreed)
	}
	return true
}

// noteCaughtUp releases a task whose suspected replicas had nothing to add. If they were the last that its previous
// session had left out, that session counts as a repair of all replicas, and noteCaughtUp returns the new record.
//
// It doesn't count if this node's range has changed since. A read repair or a hint may have brought it their rows, which
// the other replicas still lack.
func (r *Repairer) noteCaughtUp(t *task, peers []stream.Peer, begun time.Time) (agreed *Record) {
	stamp, err := r.stamp(t.key.table, t.rng)
	r.mu.Lock()
	defer r.mu.Unlock()
	waited := len(t.missed) > 0
	t.missed = slices.DeleteFunc(t.missed, func(id vnodes.HostID) bool {
		return slices.ContainsFunc(peers, func(p stream.Peer) bool { return p.ID == id })
	})
	if waited && len(t.missed) == 0 && err == nil && stamp == t.missedAt {
		t.record.Agreed, t.record.Problem = t.record.Compared, ""
		r.mu.dirty[t.key], agreed = true, new(t.record)
	}
	t.caughtUp = begun
	t.settled(begun, r.pause())
	r.release([]*task{t})
	return agreed
}

// driversOf returns the nodes that drive any range of a node.
func (r *Repairer) driversOf(view stream.View, id vnodes.HostID) map[vnodes.HostID]bool {
	drivers, seen := map[vnodes.HostID]bool{}, map[*vnodes.Placement]bool{}
	alive := func(n *vnodes.Node) bool { return r.Alive(n.ID) }
	for _, ks := range view.Catalog.Placed(view.Ring) {
		place := view.Ring.Place(ks.Replication)
		if seen[place] {
			continue
		}
		seen[place] = true
		for _, rr := range place.Ranges() {
			if !rr.Replicas.Contains(id) {
				continue
			}
			for _, replicas := range [][]*vnodes.Node{rr.Replicas.Old, rr.Replicas.New} {
				if first := slices.IndexFunc(replicas, alive); first >= 0 {
					drivers[replicas[first].ID] = true
				}
			}
		}
	}
	return drivers
}

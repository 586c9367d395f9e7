package healing

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
)

// deletionPause lets the store measure the free space again before a further set-aside store is deleted.
const deletionPause = 3 * time.Second

// MakeRoom is called while the disk lacks space. It deletes one store that was handed over, or returns why that is not
// safe now. replaced is the node's old host id. Calls must not overlap.
func (h *Handover) MakeRoom(ctx context.Context, replaced vnodes.HostID) error {
	st := h.State()
	self, member := st.Member(h.Self)
	joins := member && (self.State == vnodes.StateWaiting || self.State == vnodes.StateJoining)
	s, ok := nextToDelete(h.Dir.presentAt(handedOver), joins)
	if !ok || time.Since(h.deletedAt) < deletionPause {
		return h.Dir.removeDeleted()
	}
	if _, unfinished := st.Member(replaced); unfinished {
		// The verification that let the store be set aside still counts, unless its node has restarted.
		now, damage, err := metalog.Observe(ctx, h.Transport, h.Dir.record.get().Peers, incidentsKept)
		if err == nil {
			err = mayDelete(now, replaced, damage)
		}
		if err != nil {
			return fmt.Errorf("the node will delete its damaged store in %s as soon as that is safe: %w", h.Dir.pathOf(s), err)
		}
	}
	if s.Incomplete == "" {
		h.Dir.logger.Warn("deleting the damaged store, because the disk lacks space; the other replicas have its readable rows",
			"store", h.Dir.pathOf(s))
	} else {
		h.Dir.logger.Error("deleting the damaged store, because the disk lacks space; writes that no other replica has may be LOST",
			"store", h.Dir.pathOf(s), "why", s.Incomplete)
	}
	defer func() { h.deletedAt = time.Now() }()
	if err := h.Dir.advance(s, deleted); err != nil {
		return err
	}
	return h.Dir.removeDeleted()
}

// deleteSuperseded deletes the stores that were handed over completely, except the newest of them. A node sets a store
// aside only as a full member whose fellow replicas are whole, so no replacement depends on an earlier store.
func (d *Directory) deleteSuperseded() error {
	stores := slices.DeleteFunc(d.presentAt(handedOver), func(s asideStore) bool { return s.Incomplete != "" })
	for _, s := range stores[:max(0, len(stores)-1)] {
		d.logger.Info("deleting an earlier damaged store; the other replicas have its readable rows", "store", d.pathOf(s))
		if err := d.advance(s, deleted); err != nil {
			return err
		}
	}
	return d.removeDeleted()
}

// nextToDelete chooses the oldest store that was handed over completely. Only a node that can't become a replica otherwise
// gives up another store.
func nextToDelete(stores []asideStore, joins bool) (asideStore, bool) {
	i := slices.IndexFunc(stores, func(s asideStore) bool { return s.Incomplete == "" })
	if len(stores) == 0 || i < 0 && !joins {
		return asideStore{}, false
	}
	return stores[max(i, 0)], true
}

// mayDelete returns why the store of a member that is being replaced must stay. damage has an entry for each member that
// is up. It is pure.
func mayDelete(st *metalog.State, replaced vnodes.HostID, damage map[vnodes.HostID]string) error {
	for _, ks := range st.Catalog.Placed(st.Ring) {
		for _, r := range rangesOf(st, ks, replaced) {
			if isAlone(replaced, r.Replicas) {
				return fmt.Errorf("no other node is a replica of a part of keyspace %s", ks.Name)
			}
			for _, n := range r.Replicas.Old {
				fault, up := damage[n.ID]
				if !up && st.Ring.Awaited(n) {
					fault = isDown
				}
				if fault != "" && n.ID != replaced && n.State != vnodes.StateRemoving {
					return fmt.Errorf("%s shares ranges with this node and %s", n.Address, fault)
				}
			}
		}
	}
	return nil
}

package replica

import (
	"slices"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/row"
)

// above gives mutations without what is at or below a floor of their tables' horizons. That is on all replicas already, or was never acknowledged: so who sends it
// is told that it is written.
func above(view *view.View, ms []row.Mutation, floor func(h row.Horizon, admitted uint64) int64) []row.Mutation {
	copied := false
	for i := range ms {
		h := view.Horizons.At(ms[i].Storage, ms[i].Token)
		if upTo := floor(h, ms[i].Admitted); upTo != row.NoDeletion && ms[i].MinTimestamp() <= upTo {
			if !copied {
				ms, copied = slices.Clone(ms), true
			}
			ms[i] = ms[i].Above(upTo)
		}
	}
	return ms
}

// floorOf says what a message comes too late with. A repair has what another replica holds: if that was read after the agreement, no purged deletion covers it.
func floorOf(m *message.WriteMessage, h row.Horizon, admitted uint64) int64 {
	switch {
	case !m.Repair:
		return max(h.Sealed, stale(h, admitted))
	case m.Repair && m.Needs < h.Epoch:
		return h.Agreed
	}
	return row.NoDeletion
}

// commitFloor is floorOf for a decided value, which some replica holds once no round is open.
func commitFloor(h row.Horizon, admitted uint64) int64 {
	return max(h.Agreed, stale(h, admitted))
}

func stale(h row.Horizon, admitted uint64) int64 {
	return h.Stale(admitted)
}

// checkReopened refuses a mutation that this replica can neither write nor ignore. Its sender tries again.
func (r *Replica) checkReopened(view *view.View, m *message.WriteMessage, mutation *row.Mutation) error {
	if mutation.Admitted > view.Epoch { // a logged batch, from a node that doesn't know of the reopening either
		return &rpc.RemoteError{Code: rpc.CodeStale, Epoch: view.Epoch, Message: "the replica has not yet learned that the " +
			"table was reopened for old timestamps"}
	}
	if m.Background && !m.Repair {
		return nil
	}
	h := view.Horizons.At(mutation.Storage, mutation.Token)
	if !m.Repair {
		// A coordinator that was absent from the round would acknowledge the write to its client.
		if floor := floorOf(m, h, mutation.Admitted); floor != row.NoDeletion && mutation.MinTimestamp() <= floor {
			return view.MissedPurge()
		}
		return nil
	}
	// A repair that was read before the last agreement may hold purged rows as well as writes into the reopened past.
	if m.Needs < h.Epoch && mutation.MinTimestamp() <= stale(h, 0) {
		return &rpc.RemoteError{Code: rpc.CodeNotOwner, Epoch: view.Epoch, Message: "the repair data was read before the " +
			"table's last tombstone purge"}
	}
	return nil
}

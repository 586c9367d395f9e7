package replica

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// above gives mutations without what is at or below a floor of their tables' horizons. That is on all replicas already, or was never acknowledged: so who sends it
// is told that it is written.
func above(view *coordinator.View, ms []row.Mutation, floor func(row.Horizon) int64) []row.Mutation {
	copied := false
	for i := range ms {
		if h, ok := view.Horizons.Tables[ms[i].Storage]; ok && ms[i].MinTimestamp() <= floor(h) {
			if !copied {
				ms, copied = slices.Clone(ms), true
			}
			ms[i] = ms[i].Above(floor(h))
		}
	}
	return ms
}

// floorOf says what a message comes too late with. A repair has what another replica holds: if that was read after the agreement, no purged deletion covers it.
func floorOf(m *coordinator.WriteMessage, h row.Horizon) int64 {
	switch {
	case !m.Repair && !fault.Planted("replica/late-hint-is-written"):
		return h.Sealed
	case m.Repair && m.Needs < h.Epoch && !fault.Planted("replica/late-repair-is-written"):
		return h.Agreed
	}
	return row.NoDeletion
}

// commitFloor is floorOf for a decided value, which some replica holds once no round is open.
func commitFloor(h row.Horizon) int64 {
	if fault.Planted("replica/late-commit-is-written") {
		return row.NoDeletion
	}
	return h.Agreed
}

// OpenRounds gives partitions of a table in which a proposal with a cell at or below a timestamp was accepted here, and may yet be committed: pastPage at most, of those that are owned.
func (r *Replica) OpenRounds(id row.StorageID, timestamp int64, owned func(vnodes.Token) bool) (open []storage.ReadSpec, err error) {
	prefix := storage.TableEntry(id, "")
	var bad error
	err = r.Store.ScanSystemFrom(prefix, "", func(name string, _ []byte) bool {
		if name[len(name)-1:] != acceptedEntry || !owned(tokenOf(name[len(prefix):])) {
			return true
		}
		var s *round
		if s, bad = r.loadRound(name[:len(name)-1]); bad != nil || !s.open() {
			return bad == nil
		}
		var m row.Mutation
		if _, m, bad = coordinator.DecodeProposal(s.acceptor.Accepted.Value); bad == nil && m.MinTimestamp() <= timestamp {
			open = append(open, storage.ReadSpec{Storage: id, Token: m.Token, Key: m.Key, RowLimit: 1})
		}
		return bad == nil && len(open) < pastPage
	})
	return open, errors.Join(err, bad)
}

// tokenOf reads the token with which the name of a partition's rounds begins.
func tokenOf(name string) vnodes.Token {
	return vnodes.Token(binary.BigEndian.Uint64([]byte(name)) ^ 1<<63)
}

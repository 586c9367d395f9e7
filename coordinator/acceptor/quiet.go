package acceptor

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
)

// This file lets a sole node read without a snapshot: see "Quiet tables" in ../txn/SNAPSHOTS.md.

// writeCounters is how many counters of writes the tables share.
const writeCounters = 1024

// Writes returns a number that rises whenever this replica accepts a write to one of some transactional tables, before
// the write is visible. Writes to other tables may raise it too.
func (a *Acceptor) Writes(tables []row.StorageID) (count uint64) {
	for _, id := range tables {
		count += a.pins.writes[id%writeCounters].Load()
	}
	return count
}

// Quiet reports whether every accepted write to some tables has ended. It also returns Writes at that moment.
func (a *Acceptor) Quiet(tables []row.StorageID) (writes uint64, quiet bool) {
	ps, has := &a.pins, func(id row.StorageID) bool { return slices.Contains(tables, id) }
	if a.lacksRows() {
		return 0, false
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	lowest, highest := a.open.stamps(has)
	noVotes := lowest > highest
	return a.Writes(tables), noVotes && ps.ready && !slices.ContainsFunc(ps.damaged, has)
}

// lacksRows reports whether this replica has yet to get back rows that it has lost or missed.
func (a *Acceptor) lacksRows() bool {
	return a.Incomplete() || a.Cluster.View().Absences.Of(a.Self).Has(row.Lacks)
}

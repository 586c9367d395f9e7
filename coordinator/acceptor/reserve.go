package acceptor

import (
	"slices"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A full disk refuses a write before it is chosen, and not afterwards: see "A full disk" in ../txn/TRANSACTIONS.md.

// Reserve is storage.Reserve.
type Reserve interface {
	Admit(id row.StorageID, class storeapi.WriteClass) error
	ApplyDecided(ms []row.Mutation, pairs []storeapi.Pair, done func(error))
}

// leastClass returns the lowest class of writes to a table that the disk has room for.
func (a *Acceptor) leastClass(id row.StorageID) (class storeapi.WriteClass) {
	for a.Reserve != nil && class < storeapi.Decided && a.Reserve.Admit(id, class) != nil {
		class++
	}
	return class
}

// checkRoom refuses a new proposal that the disk has no room for. One that is proposed again may be chosen already.
func (b *batch) checkRoom(st *step) error {
	if id := st.mutation.Storage; st.proposal.Origin == st.Propose.Ballot && b.a.leastClass(id) != storeapi.Growing {
		return message.AsRemote(b.a.Reserve.Admit(id, b.view.ClassOf(&st.mutation)))
	}
	return nil
}

// owesCommit reports whether a commit's quorum may depend on this replica, because it has accepted or committed the write.
// REQUIRES: the state is that from before the commit.
func (st *step) owesCommit() bool {
	accepted, ballot := st.state.acceptor.Accepted, st.Propose.Ballot
	return message.WritesSomething(&st.mutation) &&
		(accepted != nil && !accepted.Ballot.Less(ballot) || st.state.committed == ballot)
}

// writeCommits stores the batch's rows and entries.
func (b *batch) writeCommits() {
	if b.a.Reserve != nil && slices.ContainsFunc(b.steps, func(st step) bool { return st.owed }) {
		b.a.Reserve.ApplyDecided(b.rows, b.pairs, b.on.committed)
		return
	}
	b.a.Store.ApplyWith(b.rows, b.pairs, b.on.committed)
}

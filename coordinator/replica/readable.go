package replica

import (
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// Readable returns the error with which a read under a ring would be refused now. A cache of this replica's rows calls
// it before it answers in the replica's place.
func (r *Replica) Readable(ring uint64, spec *storage.ReadSpec) error {
	if r.Lost(spec) {
		return message.ErrLost
	}
	return r.answersReads(ring, spec)
}

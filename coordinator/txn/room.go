package txn

import (
	"fmt"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file keeps a round from proposing a write that no quorum has room for: see "A full disk" in TRANSACTIONS.md.

// room is what a proposer knows of its replicas' disks.
type room struct {
	least    storeapi.WriteClass // that all replicas admit which have promised in this round
	required bool                // only the promises of replicas that admit class count
	class    storeapi.WriteClass
}

// take notes a promise, or returns why it doesn't count.
func (r *room) take(from *vnodes.Node, promise *message.PrepareReply) error {
	if r.required && promise.LeastClass > r.class {
		return message.AsRemote(fmt.Errorf("replica %s: %w; delete data, or add disk space", from.Address, storeapi.ErrDiskFull))
	}
	r.least = max(r.least, promise.LeastClass)
	return nil
}

// limited reports whether a replica with a full disk has promised.
func (r *room) limited() bool { return r.least != storeapi.Growing }

// require has later rounds look for replicas that admit a class. It reports whether those of this round do.
func (r *room) require(class storeapi.WriteClass) bool {
	r.required, r.class = true, class
	return r.least <= class
}

// hasRoom is room.require for a transaction. A replica commits all its partitions together, so they have one class.
func (t *transactor) hasRoom(writes []coordinator.Write) bool {
	limited := false
	for _, p := range t.parts {
		limited = limited || p.room.limited()
	}
	if !limited {
		return true
	}
	class, enough := storeapi.Decided, true
	for i := range writes {
		class = min(class, t.view.ClassOf(&writes[i].Mutation))
	}
	for _, p := range t.parts {
		enough = p.room.require(class) && enough
	}
	return enough
}

// checkPublishing ends the wait for a large transaction if this node's disk has no room to complete it.
func (c *Coordinator) checkPublishing(since time.Time) error {
	if c.CommitRoom == nil || time.Since(since) < c.core.Timeouts().Range {
		return nil
	}
	if err := c.CommitRoom(); err != nil {
		return &coordinator.Overloaded{What: "a large transaction has committed, but is not in its tables yet: " + err.Error()}
	}
	return nil
}

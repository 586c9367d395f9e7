package acceptor

import (
	"github.com/nodedb/nodedb/coordinator/turnqueue"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// turns run the steps on each partition's Paxos state one at a time, on the replica's readers.
type turns struct {
	enqueue func(*storeapi.ReadSpec, func()) error
	lanes   turnqueue.Lanes[turn]
}

// turn is one step. Either run or refuse is called.
type turn struct {
	run    func() // it must call turns.end, possibly later
	refuse func(error)
	reads  *storeapi.ReadSpec // nil: no rows
}

// maxTurns bounds the steps that wait for one partition.
const maxTurns = 1024

// take runs a turn once the partition's earlier turns have ended.
func (ts *turns) take(name string, t turn) {
	full := false
	wait := func(list []turn) []turn {
		if full = len(list) >= maxTurns; full {
			return list
		}
		return append(list, t)
	}
	if turnqueue.Enter(&ts.lanes, name, wait) {
		ts.begin(name, t)
	} else if full {
		t.refuse(&rpc.RemoteError{Code: rpc.CodeOverloaded, Message: "too many lightweight transactions are waiting " +
			"for one partition"})
	}
}

// takeIfFree takes a partition's turn without a reader. After true, the caller must call end.
func (ts *turns) takeIfFree(name string) bool {
	return turnqueue.Enter(&ts.lanes, name, func(list []turn) []turn { return list })
}

func (ts *turns) begin(name string, t turn) {
	if err := ts.enqueue(t.reads, t.run); err != nil {
		t.refuse(err)
		ts.end(name)
	}
}

// end ends a partition's turn, and begins the next one.
func (ts *turns) end(name string) {
	if next, ok := turnqueue.Pass(&ts.lanes, name); ok {
		ts.begin(name, next)
	}
}

package seriesstore

import (
	"math"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes"
)

// headRoom is the back-pressure of series tables: writers wait while all heads together take too much memory.
//
// A head's memory is freed only at the end of its pack, and a pack of a million series takes longer than a write may
// wait. So a quarter of the limit is withheld when a pack begins, and handed out as the pack advances. Writers that
// outrun the packer then have many short waits instead of a long one.
type headRoom struct {
	limit    int64
	bytes    atomic.Int64 // of all heads, frozen ones too
	withheld atomic.Int64
	next     atomic.Pointer[roomChange]
}

// roomChange is a moment at which waiting writers look again.
type roomChange struct {
	done chan struct{}
	err  error // of the packer; set before done is closed
}

func (r *headRoom) init(limit int64) {
	r.limit = limit
	r.next.Store(&roomChange{done: make(chan struct{})})
}

func (r *headRoom) isFull() bool     { return r.bytes.Load()+r.withheld.Load() >= r.limit }
func (r *headRoom) isHalfFull() bool { return r.bytes.Load() >= r.limit/2 }

// announce wakes the writers that wait. With an error, they fail.
func (r *headRoom) announce(err error) {
	change := r.next.Swap(&roomChange{done: make(chan struct{})})
	change.err = err
	close(change.done)
}

// packedUpTo notes how far a pack has come. Series are spread evenly over the tokens.
func (r *headRoom) packedUpTo(token vnodes.Token) {
	left := (math.MaxInt64 - float64(token)) / math.MaxUint64
	r.withheld.Store(int64(left * float64(r.limit/4)))
}

// AwaitHeadRoom waits until a write may add to the heads. It fails if the packer does.
func (st *Tables) AwaitHeadRoom() error {
	for waited := false; ; waited = true {
		change := st.room.next.Load()
		if !st.room.isFull() {
			return nil
		}
		if !waited {
			st.waits.Add(1)
		}
		st.Wake()
		if <-change.done; change.err != nil {
			return change.err
		}
	}
}

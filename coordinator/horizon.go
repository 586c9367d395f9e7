package coordinator

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/fault"
	"github.com/nodedb/nodedb/vnodes/row"
)

// ErrTooOld refuses a write at or below its table's horizon: deletions that would cover it may be purged. Nothing was written.
var ErrTooOld = errors.New("the write's timestamp is too old")

// backdated keeps the oldest timestamps that clients write, so that horizons stay below them.
type backdated struct {
	recent atomic.Int64 // what is newer costs a write no more than a look at this; 0: all is kept

	mu     sync.Mutex
	oldest map[row.StorageID]int64
}

func (b *backdated) note(id row.StorageID, timestamp int64) {
	if recent := b.recent.Load(); recent != 0 && timestamp >= recent {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.oldest == nil {
		b.oldest = map[row.StorageID]int64{}
	}
	if was, ok := b.oldest[id]; !ok || timestamp < was {
		b.oldest[id] = timestamp
	}
}

// Backdated gives for each table the oldest timestamp that clients wrote since the last call. Until the next one only those below recent count.
func (c *Coordinator) Backdated(recent int64) map[row.StorageID]int64 {
	b := &c.backdated
	b.mu.Lock()
	defer b.mu.Unlock()
	b.recent.Store(recent)
	oldest := b.oldest
	b.oldest = nil
	return oldest
}

// aboveHorizon refuses what a client writes into a table's closed past.
func (op *writeOp) aboveHorizon(w *Write) error {
	if op.r.Hint {
		return nil
	}
	oldest, closed := w.Mutation.MinTimestamp(), op.view.Horizons.Of(w.Table.Storage).Closed
	if oldest > closed || fault.Planted("coordinator/closed-past-takes-writes") {
		op.c.backdated.note(w.Table.Storage, oldest)
		return nil
	}
	if op.attempt > 1 || op.r.led != nil { // somebody may have it
		return &Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, BlockFor: 1}
	}
	date := func(timestamp int64) string { return time.UnixMicro(timestamp).UTC().Format(time.RFC3339) }
	return fmt.Errorf("%w: it is %d (%s), and %s.%s has purged its deletions up to %d (%s). Write with a newer timestamp, or into a new table; gc_grace_seconds says how much of the past stays open",
		ErrTooOld, oldest, date(oldest), w.Table.Keyspace, w.Table.Name, closed, date(closed))
}

package core

import (
	"context"
	"sync"
	"time"

	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// briefSnapshot is the age up to which a snapshot is likely to be closed soon, as those of the columnar cache are.
const briefSnapshot = time.Second

// openSnapshots are the snapshots that have to be closed. Unlike Store.mu, the lock is never held during I/O.
type openSnapshots struct {
	sync.Mutex
	taken map[*Snapshot]time.Time
}

// outwait reports whether all snapshots up to some time are closed. It waits for those that may be brief.
func (o *openSnapshots) outwait(ctx context.Context, upTo time.Time) bool {
	for ; ctx.Err() == nil; time.Sleep(briefSnapshot / 100) {
		open, lasting := false, false
		o.Lock()
		for _, at := range o.taken {
			if !at.After(upTo) {
				open, lasting = true, lasting || time.Since(at) >= briefSnapshot
			}
		}
		o.Unlock()
		if !open || lasting {
			return !open
		}
	}
	return false
}

// Snapshot pins a consistent state to stream from. Close it: it keeps old versions and files alive.
type Snapshot struct {
	e    *Store
	snap *seriesstore.Snapshot // nil: the engine was closed already
	loss *lostspan.Loss        // from before snap; a later cut removes rows from snapshots too
}

// NewSnapshot pins the current state (tables on disk; memory tables are read live). Of a closed engine it gives one
// whose reads fail.
func (e *Store) NewSnapshot() *Snapshot {
	s := &Snapshot{e: e, loss: e.Loss()}
	s.take(e.Series.NewSnapshot)
	return s
}

// take calls pin until that has all visible writes (doubt/published.go).
func (s *Snapshot) take(pin func() *seriesstore.Snapshot) {
	e := s.e
	if e.Enter() != nil {
		return
	}
	defer e.Leave()
	for {
		before := e.Doubt.GlanceAll()
		s.snap = pin()
		if before.SawAll() || e.AwaitPublished(context.Background()) != nil {
			break // of an engine that has failed nothing can be read
		}
		_ = s.snap.Close()
	}
	e.snapshots.Lock()
	e.snapshots.taken[s] = time.Now()
	e.snapshots.Unlock()
}

// Read is Store.Read at the snapshot.
func (s *Snapshot) Read(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	if s.snap == nil {
		return nil, storeapi.ErrClosed
	}
	page, err := s.e.ReadSource(ctx, s.snap, spec, buf)
	return s.e.ifWhole(s.loss, spec, page, err)
}

// Close lets the snapshot go. Closing it twice, or after the engine, does nothing. No Read may be under way.
func (s *Snapshot) Close() error {
	s.e.snapshots.Lock()
	_, open := s.e.snapshots.taken[s]
	delete(s.e.snapshots.taken, s)
	s.e.snapshots.Unlock()
	if !open {
		return nil
	}
	return s.snap.Close()
}

package storage

import "context"

// Snapshot pins a consistent state to stream from. Close it: it keeps old versions and files alive.
type Snapshot struct {
	e    *Engine
	snap *pinned // nil: the engine was closed already
	loss *Loss   // from before snap; a later cut removes rows from snapshots too
}

// NewSnapshot pins the current state (tables on disk; memory tables are read live). Of a closed engine it gives one
// whose reads fail.
func (e *Engine) NewSnapshot() *Snapshot {
	s := &Snapshot{e: e, loss: e.Integrity.Loss()}
	if e.enter() != nil {
		return s
	}
	defer e.leave()
	for {
		before := e.doubt.glance(&e.doubt.all)
		s.snap = e.series.pin()
		if before.sawAll(&e.doubt) || e.awaitPublished(context.Background()) != nil {
			break // of an engine that has failed nothing can be read
		}
		_ = s.snap.Close()
	}
	e.mu.Lock()
	e.mu.snapshots[s] = struct{}{}
	e.mu.Unlock()
	return s
}

// Read is Engine.Read at the snapshot.
func (s *Snapshot) Read(ctx context.Context, spec *ReadSpec, buf []byte) ([]byte, error) {
	if s.snap == nil {
		return nil, ErrClosed
	}
	page, err := s.e.read(ctx, s.snap, spec, buf)
	return s.e.ifWhole(s.loss, spec, page, err)
}

// Close lets the snapshot go. Closing it twice, or after the engine, does nothing. No Read may be under way.
func (s *Snapshot) Close() error {
	s.e.mu.Lock()
	_, open := s.e.mu.snapshots[s]
	delete(s.e.mu.snapshots, s)
	s.e.mu.Unlock()
	if !open {
		return nil
	}
	return s.snap.Close()
}

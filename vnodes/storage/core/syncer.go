package core

import (
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storage/witness"
)

// syncer makes writes durable, in commit order, and wakes the reads that wait for them.
type syncer struct {
	*storeState
	rows *rowCache // follows the durable writes; nil: none
	sets *blobSets // collapses their large rows

	syncing   chan pendingSync // writes that are visible, in commit order
	unsynced  atomic.Bool      // SyncPeriodic: something was written since the last sync
	witnessed atomic.Int64     // what the last witness said (syncer.go)
}

// waitForSyncs is the one sync waiter. Pebble's log writer syncs while it waits, whatever arrived meanwhile in one go.
func (s *syncer) waitForSyncs() {
	for p := range s.syncing {
		if p.write == nil {
			p.done(nil)
			s.Leave()
			continue
		}
		err := p.write.batch.SyncWait()
		if f := s.Failed.Load(); f != nil {
			err = *f // guardFS told Pebble that all is well
		}
		if err != nil {
			err = s.Verdict(err)
		} else {
			s.rows.followDurable(p.write)
			err = p.write.batch.Close()
			s.Doubt.End(p.write.slots)
			if len(p.write.operands) > 0 {
				s.sets.enqueue(p.write.operands...)
			}
		}
		if err == nil {
			err = beforeAck.Hit()
		}
		p.done(err)
		p.write.release()
		s.witnessSync()
		s.Leave()
	}
}

// syncPeriodically bounds what a power loss can take in SyncPeriodic.
func (s *syncer) syncPeriodically(period time.Duration) {
	ticker := time.NewTicker(period)
	defer ticker.Stop()
	for {
		select {
		case <-s.Stopping:
			return
		case <-ticker.C:
		}
		if s.unsynced.Swap(false) && s.Failed.Load() == nil {
			if err := s.DB.LogData(nil, pebble.Sync); err != nil {
				s.fail(syncFailed(s.Dir, err))
			}
			s.syncLog()
			s.witnessSync()
		}
	}
}

// settleDoubts syncs the log for the reads that wait, and sees to it that flushes become published. A sync that fails has stopped the engine, and they see that.
func (s *syncer) settleDoubts() {
	for {
		select {
		case <-s.Stopping:
			return
		case <-s.Doubt.Wake:
		}
		begun := s.Doubt.Flushes.Load() // before the entry, which is published behind all that these flushes hold
		waiting := s.Doubt.Take()
		if len(waiting) > 0 {
			s.settle(begun, pebble.Sync)
			s.awaitEnds()
		} else if begun != s.Doubt.Published.Load() && !s.Space.Full.Load() {
			s.settle(begun, pebble.NoSync)
		}
		for _, done := range waiting {
			close(done)
		}
	}
}

// settle writes an empty entry to the log.
func (s *syncer) settle(begun uint64, o *pebble.WriteOptions) {
	switch err := s.DB.LogData(nil, o); {
	case err == nil:
		s.Doubt.Published.Store(begun)
	case s.Failed.Load() == nil:
		s.fail(syncFailed(s.Dir, err))
	}
}

// awaitEnds returns once all writes that are visible now have ended.
func (s *syncer) awaitEnds() {
	if !s.Hold() {
		return // all have, and whoever waits has left
	}
	passed := make(chan struct{})
	s.Order.Lock() // those that are visible are in the queue now
	s.syncing <- pendingSync{done: func(error) { close(passed) }}
	s.Order.Unlock()
	<-passed
}

// A log that ends in bytes that are no record was torn by the crash, or corrupted where it had been synced: then what
// was acknowledged behind would be lost in silence. Pebble v2.1.7 decides by synced offsets in later chunks, but counts
// only the last, partial block of each write into them (LogWriter.flushLoop), so that under load they lag far behind,
// and looks only in later blocks. So the log gets witnesses of our own: after a sync, an entry (Pebble's LogData, which
// it skips) with the same record as the witness file gets (package witness). The next commit syncs that entry, so it outlasts
// a power loss that takes the end of the witness file. A witness behind the end of a log's records that vouches for
// bytes beyond that end is proof of corruption.

// logState is how far the current log was synced.
type logState struct {
	number uint64
	synced atomic.Int64 // bytes
	log    *guardFile   // nil: of a manifest
}

// witnessSync writes a witness if the log has been synced further since the last one. It is not synced itself. Called
// by the sync waiter and by others that waited for a sync; one witness a sync is enough, so a lost race only costs one
// more.
func (s *syncer) witnessSync() {
	state := s.log.Load()
	if state == nil || s.Failed.Load() != nil {
		return
	}
	synced := state.synced.Load()
	if s.witnessed.Swap(synced) == synced {
		return
	}
	var buf [witness.RecordBytes]byte
	if err := s.DB.LogData(witness.AppendRecord(buf[:0], witness.OfLog(state.number), synced), pebble.NoSync); err != nil {
		s.Logger.Warn("storage: cannot record the synced position in the commit log", "err", err)
	}
}

// removeLogs removes all logs of a store that was flushed to its last write, and closed: its tables hold what they do.
// Pebble keeps five that it has no use for, each as large as a memtable, to write over; but it never writes over those
// of an earlier process, only removes them, at its start. The manifest's edit that made them superfluous is synced,
// and witnessed (guardFS.Remove). A log that comes back in a power loss is an old one, which Pebble removes, or the
// last, which is empty.
func (e *Store) removeLogs() error {
	e.FS.Witness.ReleaseLogs()
	names, err := e.FS.List(e.Dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if _, ok := storefile.LogNumber(name); ok {
			if err := e.FS.Remove(e.FS.PathJoin(e.Dir, name)); err != nil {
				return err
			}
		}
	}
	return nil
}

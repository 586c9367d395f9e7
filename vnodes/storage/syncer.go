package storage

import (
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// syncer is the part that makes writes durable, in commit order, and wakes the reads that wait for them.
type syncer struct {
	*engineCore
	rows *rowCache // follows the durable writes; nil: none
	sets *blobSets // collapses their large rows

	syncing   chan pendingSync // writes that are visible, in commit order
	unsynced  atomic.Bool      // SyncPeriodic: something was written since the last sync
	witnessed atomic.Int64     // what the last witness said (logtail.go)
}

// waitForSyncs is the one sync waiter. Pebble's log writer syncs while it waits, whatever arrived meanwhile in one go.
func (s *syncer) waitForSyncs() {
	for p := range s.syncing {
		if p.write == nil {
			p.done(nil)
			s.leave()
			continue
		}
		err := p.write.batch.SyncWait()
		if f := s.failed.Load(); f != nil {
			err = *f // guardFS told Pebble that all is well
		}
		if err != nil {
			err = s.verdict(err)
		} else {
			s.rows.followDurable(p.write)
			err = p.write.batch.Close()
			s.doubt.end(p.write.slots)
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
		s.leave()
	}
}

// syncPeriodically bounds what a power loss can take in SyncPeriodic.
func (s *syncer) syncPeriodically(period time.Duration) {
	ticker := time.NewTicker(period)
	defer ticker.Stop()
	for {
		select {
		case <-s.stop:
			return
		case <-ticker.C:
		}
		if s.unsynced.Swap(false) && s.failed.Load() == nil {
			if err := s.db.LogData(nil, pebble.Sync); err != nil {
				s.fail(syncFailed(s.dir, err))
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
		case <-s.stop:
			return
		case <-s.doubt.wake:
		}
		begun := s.doubt.flushes.Load() // before the entry, which is published behind all that these flushes hold
		waiting := s.doubt.take()
		if len(waiting) > 0 {
			s.settle(begun, pebble.Sync)
			s.awaitEnds()
		} else if begun != s.doubt.published.Load() && !s.space.full.Load() {
			s.settle(begun, pebble.NoSync)
		}
		for _, done := range waiting {
			close(done)
		}
	}
}

// settle writes an empty entry to the log.
func (s *syncer) settle(begun uint64, o *pebble.WriteOptions) {
	switch err := s.db.LogData(nil, o); {
	case err == nil:
		s.doubt.published.Store(begun)
	case s.failed.Load() == nil:
		s.fail(syncFailed(s.dir, err))
	}
}

// awaitEnds returns once all writes that are visible now have ended.
func (s *syncer) awaitEnds() {
	if !s.hold() {
		return // all have, and whoever waits has left
	}
	passed := make(chan struct{})
	s.order.Lock() // those that are visible are in the queue now
	s.syncing <- pendingSync{done: func(error) { close(passed) }}
	s.order.Unlock()
	<-passed
}

package purging

import (
	"bytes"
	"context"
	"errors"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// runBytes of dead rows side by side are worth a range deletion, which every read near it pays for until it is compacted.
var runBytes = sizes.Vary[int64]("purging.runBytes", 256<<10, 64)

// A run is rows side by side of which a sweep leaves nothing. It goes by one range deletion, and Pebble drops the files that lie inside without reading them:
//
//	watch    the run is shown to writers, who note the lowest key that they write from its beginning on
//	look     step by step, up to a row that stays, a header, or the end of a partition that has one. Each step begins when no write is under way
//	delete   with all stripes held, up to that place or the noted key, whichever comes first. The sweep goes on there
//
// So each key that is deleted was seen dead, and was not written since. No header is in a run: it still goes behind its rows, and later in the log.
type run struct {
	stripes.RunWatch

	// The sweep's own.
	extent
	steps []extent // where each began
	ended bool
	slots [doubt.PartitionSlots]bool // of its partitions
}

// extent is how far a run goes, and the bytes of its keys and rows.
type extent struct {
	to    []byte
	bytes int64
}

// cut ends the run before what was written to it. Its bytes are then those of the steps that lie wholly before that.
func (r *run) cut() {
	written := r.Lowest()
	if written == nil || bytes.Compare(written, r.to) >= 0 {
		return
	}
	for i := len(r.steps) - 1; bytes.Compare(r.to, written) > 0; i-- {
		r.extent = r.steps[i]
	}
	r.to, r.ended = written, true
}

// dropRun deletes the run that begins where the sweep stands, if it is long enough.
func (s *sweep) dropRun(ctx context.Context, upper []byte, pace pacer) error {
	r := &run{RunWatch: stripes.RunWatch{From: s.from}, extent: extent{to: s.from}}
	if !s.t.Run.CompareAndSwap(nil, &r.RunWatch) {
		return nil // another sweep's
	}
	defer s.t.Run.Store(nil)
	for !r.ended {
		before := r.bytes
		r.steps = append(r.steps, r.extent)
		if err := s.lookAtRun(ctx, r, upper); err != nil {
			return s.failed(err)
		}
		if r.bytes > before {
			if err := pace(ctx, int(r.bytes-before)); err != nil {
				return err
			}
		}
		r.cut()
	}
	if r.bytes < runBytes {
		s.short = r.to
		return nil
	}
	if err := sweepLooked.Hit(); err != nil {
		return s.failed(err)
	}
	return s.failed(s.deleteRun(r))
}

// lookAtRun is one step.
func (s *sweep) lookAtRun(ctx context.Context, r *run, upper []byte) (err error) {
	cur, err := s.open(r.to, upper)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cur.Close()) }()
	var partition []byte
	for ok, until := cur.SeekGE(r.to), r.bytes+int64(sweepBytes); ok; ok = cur.Next() {
		key := cur.Key()
		value, err := cur.Value()
		if err != nil {
			return err
		}
		if r.ended = !s.leavesNothing(key, value); r.ended || r.bytes >= until {
			r.to = bytes.Clone(key)
			return nil
		}
		_ = s.steps.Add(ctx, 1+len(value)/core.StepBytes) // the pace reports that ctx has ended
		token, scratch, _ := keys.Parse(partition[:0], key)
		r.bytes, r.slots[doubt.SlotOf(s.t.ID, token)], partition = r.bytes+entryBytes(key, value), true, scratch
		if len(value) > stripes.SmallBytes {
			s.e.Stripes.Full.Learn(xxhash.Sum64(key), 0)
		}
	}
	r.to, r.ended = upper, true
	return nil
}

// leavesNothing reports whether a key may be in a run.
func (s *sweep) leavesNothing(key, value []byte) bool {
	n, covered := keys.Split(key), row.NoDeletion
	if n == len(key) || key[n] != keys.MarkerRow {
		return false
	}
	if s.headerKey != nil {
		if !bytes.HasPrefix(s.headerKey, key[:n]) {
			return false
		}
		covered = s.header.Covering(key[n+1:])
	}
	s.useHorizonOf(key)
	return len(s.keptRow(value, covered)) == 0
}

// deleteRun is the end of a run that is long enough.
func (s *sweep) deleteRun(r *run) error {
	var slots []uint16
	for slot, in := range r.slots {
		if in {
			slots = append(slots, uint16(slot))
		}
	}
	e := s.e
	unlock := e.Stripes.LockAll()
	if s.reopened() {
		unlock()
		return storeapi.ErrReopened
	}
	if r.cut(); r.bytes < runBytes {
		unlock()
		return nil
	}
	e.Stripes.NotePurgedRange(r.From, r.to)
	e.Doubt.Begin(slots, slots)
	err := e.DB.DeleteRange(r.From, r.to, pebble.NoSync)
	e.Doubt.End(slots)
	s.t.Version.RaiseAll()
	unlock()
	if err = e.Verdict(err); err != nil {
		return err
	}
	s.from, s.census.Freed = r.to, s.census.Freed+r.bytes
	if l := s.longest; l != nil && bytes.Equal(l.to, r.From) { // it goes on in the next zone
		l.to, l.bytes = r.to, l.bytes+r.bytes
	} else if s.longest == nil || r.bytes > s.longest.bytes {
		s.longest = r
	}
	return nil
}

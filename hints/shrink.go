package hints

import (
	"cmp"
	"errors"
	"math"
	"time"

	"github.com/nodedb/nodedb/vnodes/disk"
)

// A segment is rewritten if that frees one byte in shrinkShare. It is read again after that share of its age at the
// earliest, so that the number of reads grows with the logarithm of the outage.
const shrinkShare = 4

// rewrite is the new content of a segment, on its way to the writer.
type rewrite struct {
	seg   *segment
	bytes []byte
	done  chan struct{}
}

// shrink takes the expired values out of one segment that is due. Only Run calls it, so no replay begins meanwhile.
func (s *Store) shrink() {
	if s.o.Shrink == nil || s.o.Room != nil && s.o.Room() != nil {
		return
	}
	now := s.o.Now().UnixMilli()
	p, seg := s.dueToShrink(now)
	if seg == nil {
		return
	}
	smaller, wait := s.shrunk(p, seg)
	seg.shrinkMs = now + max(wait.Milliseconds(), (now-seg.newestMs)/shrinkShare)
	if smaller == nil || int64(len(smaller)) > seg.size-seg.size/shrinkShare {
		return
	}
	r := &rewrite{seg, smaller, make(chan struct{})}
	s.mu.Lock()
	if s.mu.closed || s.mu.failed != nil || p.forgotten {
		close(r.done)
	} else {
		p.rewrite = r
		s.markDirty(p)
	}
	s.mu.Unlock()
	<-r.done
}

// dueToShrink returns the segment that has been due the longest, or nil. A rewrite moves records, so it leaves out the
// segments that are still appended to, and those that a replay has entered.
func (s *Store) dueToShrink(nowMs int64) (of *peer, due *segment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.mu.peers {
		for i := 0; i < len(p.segments)-1 && !p.replaying; i++ {
			seg := p.segments[i]
			if at := cmp.Or(seg.shrinkMs, seg.newestMs); seg.seq > p.cursor.seq && at <= nowMs {
				of, due, nowMs = p, seg, at
			}
		}
	}
	return of, due
}

// shrunk returns a segment without its expired values, and the time until more of them expire. It returns nil for a
// segment that it can't read whole, which the replay reports.
func (s *Store) shrunk(p *peer, seg *segment) (smaller []byte, wait time.Duration) {
	wait = math.MaxInt64
	b, err := s.readFile(s.segmentPath(p.id, seg.seq))
	if err != nil || int64(len(b)) != seg.size || checkHeader(b, p.id) != nil {
		return nil, wait
	}
	smaller = appendHeader(nil, p.id)
	for b = b[headerBytes:]; len(b) > 0; {
		r, err := decodeRecord(b)
		if err != nil {
			return nil, math.MaxInt64
		}
		mutation, again := s.o.Shrink(r.mutation)
		if len(mutation) > len(r.mutation) {
			mutation = r.mutation
		}
		smaller, wait, b = appendRecord(smaller, r.createdMs, mutation), min(wait, again), b[r.size():]
	}
	return smaller, wait
}

// replaceSegment is the writer's part of shrink.
func (s *Store) replaceSegment(p *peer, r *rewrite) {
	defer close(r.done)
	name := s.segmentPath(p.id, r.seg.seq)
	err := s.replaceFile(name, r.bytes)
	if errors.Is(err, disk.ErrSync) {
		err = s.fail(name, err)
	}
	if err != nil {
		s.o.Logger.Warn("hints: cannot remove expired values from a segment", "file", name, "error", err)
		if info, err := s.o.FS.Stat(name); err != nil || info.Size() == r.seg.size { // it was not renamed
			return
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	freed := r.seg.size - int64(len(r.bytes))
	p.bytes, r.seg.size = p.bytes-freed, r.seg.size-freed
	s.stats.freed.Add(freed)
}

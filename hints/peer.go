package hints

import (
	"io"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/window"
	"github.com/nodedb/nodedb/vnodes/row"
)

// file is what a segment needs of disk.FS's files.
type file interface {
	io.Writer
	io.Closer
	Sync() error
}

// segment is one file of a peer's log. Guarded by Store.mu.
type segment struct {
	seq      uint64
	size     int64 // synced bytes; what lies behind is not there
	records  int64 // in size
	issued   int64 // of them, before the cursor
	settled  int64 // of them, no longer pending
	newestMs int64 // when its youngest record was created
	oldestMs int64 // when its first pending record was created, or the one before that
	shrinkMs int64 // when shrink reads it again; 0: it has not read it. Only Run uses it
	damaged  bool  // bytes went bad while it was in use: it is kept aside, not removed

	tables map[row.StorageID]bool // of its records
}

func (seg *segment) noteTable(id row.StorageID) {
	if seg.tables == nil {
		seg.tables = map[row.StorageID]bool{}
	}
	seg.tables[id] = true
}

// queued is a hint that waits for the writer.
type queued struct {
	record []byte
	done   func(error)
}

// entryState of a hint in the window. failed and waiting differ so that a hint is tried once in a replay.
type entryState uint8

const (
	inFlight entryState = iota
	settled             // applied, obsolete, expired or given up: not pending any more
	failed              // in this replay
	waiting             // to be sent again
)

// entry is a hint at or behind the acked position that was issued once.
type entry struct {
	seg   *segment
	off   int64
	end   int64
	state entryState

	createdMs int64
}

// batch is what goes in one Deliver.
type batch struct {
	entries   []*entry
	mutations [][]byte
	bytes     int64 // of the records
	left      int   // entries without an answer
	sent      time.Time
	roundTrip time.Duration // to the peer, when it was sent
	failed    bool          // a hint was shed, or failed
}

// Bounds of a replay.
const (
	// maxRefused is how many hints fail before a replay does, unless the peer took many more.
	maxRefused = 4
	// firstBackoff doubles with each replay that fails, up to maxBackoff; the next tick after it tries again.
	firstBackoff = ReplayInterval / 2
	maxBackoff   = time.Minute
)

var (
	// maxBatch bounds the hints in one Deliver.
	maxBatch = sizes.Vary("hints.maxBatch", 1024, 1)
	// maxWindow bounds the entries behind the acked position: how far others go ahead of one that keeps failing.
	// A distant peer may have maxBatch of them for each batch in flight.
	maxWindow = sizes.Vary("hints.maxWindow", 4096, 8)
	// saveEvery bounds the bytes that a crash makes a replay deliver again, beside the window.
	saveEvery = sizes.Vary[int64]("hints.saveEvery", 1<<20, 64)
)

// peer is the log of one host. Guarded by Store.mu but for id, kick, and what is the writer's.
type peer struct {
	batches window.Window // how many may be in flight in this replay

	id   vnodes.HostID
	kick chan struct{} // capacity 1: its replay should look again

	segments []*segment // ascending; the last may be the active one
	bytes    int64      // of segments and queue
	pending  int64
	queue    []queued
	dirty    bool // is in Store.mu.dirty
	saveNow  bool // the position is worth saving
	unsaved  int64
	rewrite  *rewrite // waits for the writer; nil: none

	acked    position // everything before was delivered or dropped
	cursor   position // everything before was issued
	window   []*entry // issued and at or behind acked, in order
	waiting  int      // entries in that state
	inFlight int      // batches
	inBytes  int64    // of them

	replaying  bool
	unreadable bool  // this replay could not read its segment
	failure    error // why a hint of this replay was not delivered
	shed       bool  // the peer shed since the last look
	begun      time.Time
	took       int64 // hints the peer took in this replay
	refused    int   // hints that failed in this replay
	backoff    time.Duration
	notBefore  time.Time

	forgotten bool // the peer was removed, and all its hints are delivered

	// The writer's own:
	active  *segment // appended to; nil: the next hint begins one
	file    file     // of active
	newName bool     // active's directory entry is not synced yet
	nextSeq uint64

	abandoned *segment // its last write failed; nil: none
}

func newPeer(id vnodes.HostID) *peer { return &peer{id: id, kick: make(chan struct{}, 1), nextSeq: 1} }

// current is the segment that the cursor is in, with records behind it; the cursor moves into it. nil: everything was issued.
func (p *peer) current() *segment {
	for _, seg := range p.segments {
		if seg.seq < p.cursor.seq {
			continue
		}
		if seg.seq > p.cursor.seq {
			p.cursor = position{seg.seq, headerBytes}
		}
		if p.cursor.offset < seg.size {
			return seg
		}
	}
	return nil
}

// settle takes an entry off what is pending.
func (p *peer) settle(e *entry) {
	e.state = settled
	e.seg.settled++
	p.pending--
}

// advance moves the acked position over the settled entries in front. It reports whether the writer has something to do about it.
func (p *peer) advance() (worthSaving bool) {
	for len(p.window) > 0 && p.window[0].state == settled {
		e := p.window[0]
		p.acked = position{e.seg.seq, e.end}
		e.seg.oldestMs = e.createdMs
		p.unsaved += e.end - e.off
		p.window = p.window[1:]
	}
	if p.unsaved >= saveEvery {
		p.saveNow = true
	}
	return p.saveNow || (len(p.segments) > 0 && p.delivered(p.segments[0]))
}

// oldestMs returns when the first pending hint was created, or 0.
func (p *peer) oldestMs() int64 {
	if len(p.window) > 0 {
		return p.window[0].createdMs
	}
	for _, seg := range p.segments {
		if seg.settled < seg.records {
			return seg.oldestMs
		}
	}
	return 0
}

// delivered reports whether a segment holds nothing any more that is pending.
func (p *peer) delivered(seg *segment) bool {
	return seg.size > headerBytes && !p.acked.before(position{seg.seq, seg.size})
}

// takeDelivered removes from segments those that hold nothing pending, the active one too: the next hint begins another.
func (p *peer) takeDelivered() (done []*segment) {
	for len(p.segments) > 0 && p.delivered(p.segments[0]) {
		done = append(done, p.segments[0])
		p.bytes -= p.segments[0].size
		p.segments = p.segments[1:]
	}
	return done
}

// expireBefore drops whole segments that hold nothing younger than cutoffMs. It gives the number of hints that were pending in them.
// REQUIRES: the peer is not replaying.
func (p *peer) expireBefore(cutoffMs int64) (expired int64) {
	for _, seg := range p.segments {
		if seg.records == 0 || seg.newestMs > cutoffMs {
			break
		}
		if p.delivered(seg) {
			continue
		}
		left := seg.records - seg.settled
		expired += left
		p.pending -= left
		seg.settled, seg.issued = seg.records, seg.records
		for len(p.window) > 0 && p.window[0].seg == seg {
			p.window = p.window[1:]
		}
		p.acked = position{seg.seq, seg.size}
		if p.cursor.before(p.acked) {
			p.cursor = p.acked
		}
	}
	return expired
}

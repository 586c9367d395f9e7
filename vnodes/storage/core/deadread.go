package core

import (
	"bytes"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/deadrun"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// omitter is the part of a reader that leaves dead entries out of the page (TOMBSTONES.md).
type omitter struct {
	skips   bool // the read uses dead runs; without room, only empty ones
	most    int  // ReadSpec.OmitDead, if it applies
	omitted row.Omitted
	walked  int  // dead entries that were read one by one, also those of which a deletion or the purge leaves nothing
	inDoubt bool // a scan may have omitted a deletion that is not durable
	freed   []byte

	view             deadView
	rows, partitions skipper
}

// room is how many more entries may be omitted.
func (o *omitter) room() int { return o.most - o.omitted.Count }

// add counts omitted entries.
func (o *omitter) add(d deadrun.Sum) {
	o.omitted.Count += d.Count
	o.omitted.Sum += d.Hash
	o.rows.unit.Add(d)
	o.partitions.unit.Add(d)
}

// keep notes that the current row and partition have something to return.
func (o *omitter) keep() { o.rows.kept, o.partitions.kept = true, true }

// omit counts one dead entry.
func (o *omitter) omit(key, value []byte, expired, due int64) {
	var h xxhash.Digest
	h.ResetWithSeed(xxhash.Sum64(key))
	_, _ = h.Write(value) // it never fails
	o.walked++
	o.omitted.Examined++
	o.add(deadrun.Sum{Count: 1, Hash: h.Sum64(), Expired: expired, Due: due})
}

// omitsUnequal reports whether a row is left out by ReadSpec.Equal. Its hash and its size still count, so the page
// ends about where the whole one would, and replicas notice the same differences.
func (r *reader) omitsUnequal(clustering []byte, v row.View) bool {
	s := r.spec
	var cells row.Index
	cells.Reset(v)
	cell, ok := cells.Find(s.Equal.Column)
	if !ok || !cell.LiveAt(s.Now) || bytes.Equal(cell.Value, s.Equal.Value) {
		return false
	}
	r.dead.omitted.Sum += xxhash.Sum64(v) * (xxhash.Sum64(clustering) | 1)
	r.extraBytes -= len(clustering) + len(v)
	return true
}

// noPurge tells when the entries of a table without a horizon are due.
var noPurge = &row.Purge{Horizon: row.NoDeletion}

func (r *reader) purgeOrNone() *row.Purge {
	if r.purge == nil {
		return noPurge
	}
	return r.purge
}

// omitsRow reports whether the row under the cursor is left out. v is what deletions and the purge leave of it.
func (r *reader) omitsRow(v row.View) bool {
	o := &r.dead
	if len(v) == 0 { // another replica may have swept it, so it is not part of the sum
		o.walked++
		return true
	}
	if v.LiveAt(r.spec.Now) || o.room() <= 0 {
		o.keep()
		return false
	}
	if v.HasExpiry() { // the hash must not depend on what is freed
		o.freed = row.Free(o.freed[:0], v, r.spec.Now)
		v = o.freed
	}
	due, _ := r.purgeOrNone().Due(v)
	o.omit(r.cur.Key(), v, v.LastExpiry(), due)
	return true
}

// shownHeader returns the header for the page. A scan omits a header that has no live static cell.
func (r *reader) shownHeader() []byte {
	o := &r.dead
	if len(r.headerBytes) == 0 || r.spec.Key != nil || o.room() <= 0 || r.header.Static.LiveAt(r.spec.Now) {
		return r.headerBytes
	}
	due, _ := r.purgeOrNone().HeaderDue(&r.header)
	shown := row.Mutation{Header: r.headerBytes}
	shown.Free(r.spec.Now) // as in omitsRow
	o.omit(r.prefix, shown.Header, r.header.Static.LastExpiry(), due)
	return nil
}

// prepareSkipping follows the opening of the cursor.
func (r *reader) prepareSkipping() {
	o, s := &r.dead, r.spec
	if o.skips = (s.OmitDead > 0 || s.Clip) && s.CanOmit(); o.skips {
		o.most = s.OmitDead
	}
	if o.view.Runs == nil || r.cur != &r.disk || r.match != nil {
		return
	}
	if s.Key != nil && o.view.Runs.HasRowsOf(r.prefix) {
		r.disk.fence = append(bytes.Clone(r.prefix), keys.MarkerRow)
	}
	if !o.skips {
		return
	}
	o.rows = skipper{view: &o.view, cur: &r.disk, omitter: o, now: s.Now, level: deadrun.OfEntries, backward: s.Reverse}
	if s.Key == nil && len(s.Slices) == 0 {
		o.partitions = o.rows
		o.partitions.level, o.partitions.backward = deadrun.OfPartitions, s.Descending()
	}
}

// endSkipping precedes the closing of the cursor, after a read without an error.
func (r *reader) endSkipping() {
	o := &r.dead
	o.rows.publish()
	o.partitions.publish()
	o.inDoubt = o.inDoubt || o.partitions.skipped
	if r.cur == &r.disk {
		o.view.end(&r.disk, r.work-o.walked, o.skips)
	}
}

// liftFence lets the cursor go on from a partition's header to its rows.
func (r *reader) liftFence() {
	if r.disk.fence == nil {
		return
	}
	if r.disk.fence, r.ok = nil, false; !r.dead.rows.on() && !r.spec.Reverse {
		r.ok = r.seekRow(r.firstRow())
	}
}

// readSkipping is readForward and readBackward for a table that has dead runs.
func (r *reader) readSkipping() error {
	wanted := r.spec.Slices
	if len(wanted) == 0 {
		if r.spec.Key == nil && !r.spec.Reverse && !r.resumed { // a table without clustering columns needs no skipper
			if !r.ok || !bytes.HasPrefix(r.cur.Key(), r.prefix) {
				return nil
			}
			if rest := r.cur.Key()[len(r.prefix):]; len(rest) == 1 && rest[0] == keys.MarkerRow {
				_, err := r.row(rest[1:])
				return err
			}
		}
		wanted = []storeapi.Slice{{}}
	}
	for i, s := range wanted {
		if r.spec.Reverse {
			s = wanted[len(wanted)-1-i]
		}
		if bytes.Compare(r.from, s.Start) > 0 {
			s.Start = r.from
		}
		if r.to != nil && storeapi.EndsAfter(s.End, r.to) {
			s.End = r.to
		}
		if !storeapi.EndsAfter(s.End, s.Start) {
			continue
		}
		if done, err := r.sliceSkipping(s); done || err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) sliceSkipping(s storeapi.Slice) (done bool, err error) {
	rows := &r.dead.rows
	r.seek = append(append(append(r.seek[:0], r.prefix...), keys.MarkerRow), s.Start...)
	n := len(r.seek)
	if s.End == nil {
		r.seek = keys.AppendPrefixEnd(r.seek, r.prefix)
	} else {
		r.seek = append(append(append(r.seek, r.prefix...), keys.MarkerRow), s.End...)
	}
	if rows.start(r.seek[:n], r.seek[n:]); r.spec.Key == nil {
		rows.newSteps() // they were in other partitions
	}
	r.ok = rows.move(func() bool {
		if r.spec.Reverse {
			return rows.seek()
		}
		return r.ok && bytes.Compare(r.cur.Key(), rows.edge) >= 0 || r.seekRow(s.Start)
	})
	for ; rows.inside; r.ok = rows.move(rows.step) {
		key := r.cur.Key()
		if key[len(r.prefix)] != keys.MarkerRow {
			return true, keys.UnknownMarker(key)
		}
		if done, err = r.row(key[len(r.prefix)+1:]); done || err != nil || s.IsPoint() {
			return done, err
		}
		rows.pass(key)
	}
	return false, nil
}

// firstPartition moves the cursor to where a scan begins. seek does that without dead runs.
func (r *reader) firstPartition(seek func() bool) bool {
	s := &r.dead.partitions
	if !s.on() {
		return seek()
	}
	if s.start(r.lower, r.upper); r.resumed { // a run would count the rows of earlier pages again
		s.disregard(r.resumePrefix)
	}
	return s.move(seek)
}

// scanMark is the state of a scan before a partition.
type scanMark struct {
	pageBytes int
	sum       uint64
	work      int
}

func (r *reader) mark() scanMark { return scanMark{r.w.Len(), r.dead.omitted.Sum, r.work} }

// nextPartition follows the reading of a partition in a scan. It ends the page if a limit is reached, and otherwise
// moves the cursor on. step does that without dead runs.
func (r *reader) nextPartition(before scanMark, step func() bool) {
	o := &r.dead
	if o.omitted.Sum != before.sum && !o.inDoubt {
		o.inDoubt = o.view.inDoubt(r.token)
	}
	if r.work == before.work {
		r.allowance.Passed++
	}
	switch {
	case r.stopped:
	case r.limitReached():
		r.stopHere(nil)
	case o.partitions.on():
		if r.resumed || r.w.Len() != before.pageBytes {
			o.keep()
		}
		o.partitions.pass(r.prefix)
		r.ok = o.partitions.move(step)
	default:
		r.ok = step()
	}
}

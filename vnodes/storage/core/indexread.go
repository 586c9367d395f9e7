package core

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// EntryWork is what an entry counts towards WorkLimit, beside its row: to find a row by its key takes that much longer than to go on to the next.
const EntryWork = 20

// Matcher leaves rows out of a page, and the headers of partitions without others.
type Matcher struct {
	parts []termSpan // of a range of terms; nil: all of it

	Index  *Index
	Term   []byte   // the prefix of the entries that are looked for
	End    []byte   // of a range of terms, which begins at term; nil: there is one
	walks  bool     // over these entries; else over all rows
	header bool     // the partition's header is still to be written
	skips  bool     // the partition's statics don't have the value
	sieve  *sieve   // nil: each entry's row is read
	slots  []uint16 // in doubt.Tracker, of the partitions that entries led to
	room   []byte   // scratch
	value  []byte   // likewise
	found  int      // rows that passed
	stale  []Entry  // those that led to no such row

	confines bool // see reader.confine; it stays true
}

// matcher gives what leaves rows out of a read; nil: nothing does.
func (t *Table) matcher(from Source, spec *storeapi.ReadSpec) *Matcher {
	if spec.Match == nil || spec.OneRow() || spec.NoRows || spec.PartitionRows > 0 {
		return nil
	}
	indexes := t.Indexes.Load()
	if t.Series != nil {
		indexes = t.tags.Load()
	}
	if indexes == nil {
		return nil
	}
	i := slices.IndexFunc(*indexes, func(x *Index) bool { return x.ID == spec.Match.Index && x.Vector == nil })
	if i < 0 || (*indexes)[i].Static && spec.Key != nil {
		return nil
	}
	x := (*indexes)[i]
	_, now := from.(*pebble.DB) // a snapshot may be older than the entries of rows that it has
	if pin, ok := from.(*pinSource); ok {
		now = slices.Contains(pin.ready, x.ID)
	}
	m := &Matcher{Index: x, walks: now && !spec.Reverse && x.Ready.Load()}
	if spec.Between == nil {
		m.Term = x.AppendTerm(nil, spec.Match.Value)
		return m
	}
	m.Between(spec.Between)
	m.walks = m.walks && spec.Key == nil && spec.Local.Until == nil
	return m
}

// lost reports whether entries may have been deleted while they were read.
func (m *Matcher) lost() bool {
	return m != nil && m.walks && (m.Index.Gone.Load() || m.sieve != nil && m.sieve.index.Gone.Load())
}

// inDoubt reports whether what was read may be lost. Entries stay when their rows change, so it is in the partitions that they led to; without entries it may be anywhere.
func (m *Matcher) inDoubt(d *doubt.Tracker) bool {
	return m == nil || !m.walks || slices.ContainsFunc(m.slots, d.Has)
}

// passes reports whether a row has the value.
func (m *Matcher) passes(partition, clustering []byte, v row.View, now int64) bool {
	var one [1][]byte
	values := one[:0]
	if only := m.Index.OnlyValue; only == nil || now == ever || !fault.OnlyTerm.Take() {
		values = m.Index.ValuesOf(values, partition, clustering, v, now)
	} else if m.value = only(m.value, partition, clustering, v, now); m.value != nil {
		values = append(values, m.value)
	}
	for _, value := range values {
		if m.room = m.Index.AppendTerm(m.room[:0], value); m.Wants(m.room) {
			m.found++
			return true
		}
	}
	return false
}

// entryBound gives the place among a term's entries that a bound among the table's keys stands for.
func (m *Matcher) entryBound(bound []byte) []byte {
	b := append(append(make([]byte, 0, len(m.Term)+len(bound)), m.Term...), keys.MarkerRow)
	switch n := keys.Split(bound); {
	case len(bound) == keys.StorageBytes: // the end of the table
		b[len(m.Term)] = keys.MarkerEnd
		return b
	case n < len(bound): // a marker, and maybe a clustering key
		return append(append(b, bound[keys.StorageBytes:n]...), bound[n+1:]...)
	default:
		return append(b, bound[keys.StorageBytes:]...)
	}
}

// readEntries reads the rows that a term's entries name. The rows' iterator was made before the entries': each row that it shows has its entry.
func (r *reader) readEntries(from Source, t *Table) error {
	lower := r.match.entryBound(r.lower)
	switch {
	case r.spec.Key != nil:
		lower = append(lower, r.firstRow()...)
	case r.resumed && !r.match.Index.Static && bytes.Equal(r.lower, r.resumePrefix):
		lower = append(lower, r.from...)
	}
	upper := r.match.entryBound(r.upper)
	it, err := OpenEntries(from, r.dead.view.core.ViewDead(from, r.match.Index.ID), lower, upper, false)
	if err != nil {
		return err
	}
	r.prefix = r.prefix[:0]
	err = r.match.openSieve(from, t, r.spec.Local.Also)
	ahead := r.prefetcher(from, t)
	take := func(one Entry) (int, bool, error) {
		return r.takeEntry(t, one.Key, one.Key[len(r.match.Term)+1:], ahead.Cold())
	}
	for ok := err == nil && it.First(lower, upper); ok; ok = err == nil && !r.stopped && it.Following() {
		place := it.Key()[len(r.match.Term)+1:]
		// At the limit the row is read, and the page ends behind it.
		if r.outsideSlices(place) || r.match.sieve.lacks(place) && !r.allowance.Spent(r.spec, r.work) {
			r.work++
			err = r.steps.Add(r.ctx, 1)
			continue
		}
		_, err = ahead.add(Entry{Key: it.Key()}, take)
	}
	if err == nil {
		_, err = ahead.flush(take)
	}
	return errors.Join(err, it.Close(), r.match.sieve.close())
}

func (r *reader) prefetcher(from Source, t *Table) Prefetcher {
	return Prefetcher{From: from, Table: t, Index: r.match.Index, blobs: r.disk.blobs, limit: r.spec.RowLimit}
}

// outsideSlices reports whether the read doesn't ask for the row at a place.
func (r *reader) outsideSlices(place []byte) bool {
	if len(r.spec.Slices) == 0 || r.match.Index.Static || len(place) < keys.TokenBytes {
		return false
	}
	_, clustering, ok := bytes.Cut(place[keys.TokenBytes:], keys.Terminator)
	return ok && !slices.ContainsFunc(r.spec.Slices, func(s storeapi.Slice) bool { return s.Holds(clustering) })
}

// takeEntry reads the row of an entry, and doubts the entry if the row doesn't match.
func (r *reader) takeEntry(t *Table, key, place []byte, cold bool) (size int, done bool, err error) {
	found, before := r.match.found, r.allowance.bytes
	r.match.confines = r.match.confines || cold || before-r.bytesBefore >= BlockBytes/seekSteps
	if err = r.steps.Add(r.ctx, EntryWork); err == nil {
		err = r.readEntry(t, place)
	}
	if err == nil && r.match.found == found {
		if r.match.doubt(key, nil); r.indexes != nil {
			r.match.sweepBehind(r.indexes)
		}
	}
	return r.allowance.bytes - before, r.stopped, err
}

// readEntry reads the row at a place: its key without table and marker.
func (r *reader) readEntry(t *Table, place []byte) (err error) {
	fault.Index.Take()
	r.seek = append(binary.BigEndian.AppendUint32(r.seek[:0], uint32(t.ID)), place...)
	n := 0
	if r.token, r.partitionKey, n = keys.Parse(r.partitionKey[:0], r.seek); n == 0 {
		return keys.UnknownMarker(r.seek)
	}
	if r.match.Index.Static {
		return r.readFoundPartition(t, r.seek[:n])
	}
	if !bytes.Equal(r.prefix, r.seek[:n]) {
		r.prefix = append(r.prefix[:0], r.seek[:n]...)
		r.match.slots = append(r.match.slots, doubt.SlotOf(t.ID, r.token))
		r.confine()
		r.ok = t.HasHeaders.Load() && r.cur.SeekPrefixGE(append(r.seek[:n], keys.MarkerHeader))
		if err = r.beginPartition(); err != nil {
			return err
		}
	}
	clustering := place[n-keys.StorageBytes:]
	r.seek = append(append(append(r.seek[:0], r.prefix...), keys.MarkerRow), clustering...)
	if !r.ok || !bytes.Equal(r.cur.Key(), r.seek) {
		r.ok = r.cur.SeekPrefixGE(r.seek)
	}
	r.work += EntryWork
	if r.ok && bytes.Equal(r.cur.Key(), r.seek) {
		_, err = r.row(clustering)
		r.writeCount()
		return err
	}
	r.rowTaken(clustering)
	return nil
}

// seekSteps is how many keys Pebble steps over before it seeks a later partition.
const seekSteps = 4

// confine bounds the iterator to the present partition, which makes Pebble seek without those steps. They pay for small
// cached rows, but otherwise read blocks that no entry names, one after the other.
func (r *reader) confine() {
	if m := r.match; m.confines && r.spec.Key == nil && r.cur == &r.disk {
		n := len(r.prefix) + 1
		m.room = keys.AppendPrefixEnd(append(append(m.room[:0], r.prefix...), keys.MarkerHeader), r.prefix)
		r.disk.it.SetBounds(m.room[:n], m.room[n:])
	}
}

// MaxStaleEntries bounds the entries that one read doubts. Others are met again.
const MaxStaleEntries = 4096

// StaleHandover is the least number of entries that a read hands over before its page ends.
var StaleHandover = sizes.Vary("core.StaleHandover", 32, 1)

// doubt notes an entry that may be stale.
func (m *Matcher) doubt(key, value []byte) {
	if len(m.stale) < MaxStaleEntries {
		m.stale = append(m.stale, Entry{bytes.Clone(key), bytes.Clone(value)})
	}
}

// sweepSoon leaves what a read has doubted to the cleaner. m may be nil.
func (m *Matcher) sweepSoon(to IndexHooks) {
	if m != nil && len(m.stale) > 0 {
		to.SweepSoon(m.Index, m.stale)
		m.stale = nil
	}
}

// sweepBehind lets an idle cleaner begin while a read goes on, so that it finds the read's rows still cached.
func (m *Matcher) sweepBehind(to IndexHooks) {
	if len(m.stale) >= StaleHandover && to.IsIdle() {
		m.sweepSoon(to)
	}
}

// An index of a static column has an entry for a partition, without a clustering key. A partition whose statics have the value is read as if there were no index,
// dead rows included; of the others nothing is.

// takesWhole reports whether the partition that begins is found by its statics.
func (r *reader) takesWhole() bool {
	m := r.match
	if !m.Index.Static {
		return false
	}
	r.work++
	m.skips = !m.passes(r.partitionKey, nil, r.header.Static, r.spec.Now)
	return !m.skips
}

// readFoundPartition reads the partition that an entry names.
func (r *reader) readFoundPartition(t *Table, prefix []byte) error {
	r.prefix = append(r.prefix[:0], prefix...)
	if !bytes.Equal(r.prefix, r.resumePrefix) { // which comes first, if at all
		r.from, r.to, r.resumed = nil, nil, false
	}
	r.match.slots = append(r.match.slots, doubt.SlotOf(t.ID, r.token))
	r.work += EntryWork
	r.ok = r.cur.SeekGE(append(prefix, keys.MarkerHeader)) && bytes.HasPrefix(r.cur.Key(), r.prefix)
	if err := r.beginPartition(); err != nil {
		return err
	}
	_, err := r.readRows()
	if !r.stopped && r.limitReached() {
		r.stopHere(nil)
	}
	return err
}

// firstStatics gives those of a page's first partition; nil: there are none.
func firstStatics(page []byte) (row.View, error) {
	var r row.PageReader
	r.Reset(page)
	_, err := r.Next()
	return r.Header.Static, err
}

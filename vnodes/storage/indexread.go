package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// entryWork is what an entry counts towards WorkLimit, beside its row: to find a row by its key takes that much longer than to go on to the next.
const entryWork = 20

// matcher leaves rows out of a page, and the headers of partitions without others.
type matcher struct {
	parts []termSpan // of a range of terms; nil: all of it

	index  *index
	term   []byte   // the prefix of the entries that are looked for
	end    []byte   // of a range of terms, which begins at term; nil: there is one
	walks  bool     // over these entries; else over all rows
	header bool     // the partition's header is still to be written
	skips  bool     // the partition's statics don't have the value
	sieve  *sieve   // nil: each entry's row is read
	slots  []uint16 // in inDoubt, of the partitions that entries led to
	room   []byte   // scratch
	value  []byte   // likewise
	found  int      // rows that passed
	stale  []entry  // those that led to no such row

	confines bool // see reader.confine; it stays true
}

// matcher gives what leaves rows out of a read; nil: nothing does.
func (t *table) matcher(from source, spec *storeapi.ReadSpec) *matcher {
	if spec.Match == nil || spec.OneRow() || spec.NoRows || spec.PartitionRows > 0 {
		return nil
	}
	indexes := t.indexes.Load()
	if t.series != nil {
		indexes = t.tags.Load()
	}
	if indexes == nil {
		return nil
	}
	i := slices.IndexFunc(*indexes, func(x *index) bool { return x.ID == spec.Match.Index && x.Vector == nil })
	if i < 0 || (*indexes)[i].Static && spec.Key != nil {
		return nil
	}
	x := (*indexes)[i]
	_, now := from.(*pebble.DB) // a snapshot may be older than the entries of rows that it has
	if pin, ok := from.(*pinSource); ok {
		now = slices.Contains(pin.ready, x.ID)
	}
	m := &matcher{index: x, walks: now && !spec.Reverse && x.ready.Load()}
	if spec.Between == nil {
		m.term = x.appendTerm(nil, spec.Match.Value)
		return m
	}
	m.between(spec.Between)
	m.walks = m.walks && spec.Key == nil && spec.Local.Until == nil
	return m
}

// lost reports whether entries may have been deleted while they were read.
func (m *matcher) lost() bool {
	return m != nil && m.walks && (m.index.gone.Load() || m.sieve != nil && m.sieve.index.gone.Load())
}

// inDoubt reports whether what was read may be lost. Entries stay when their rows change, so it is in the partitions that they led to; without entries it may be anywhere.
func (m *matcher) inDoubt(d *inDoubt) bool {
	return m == nil || !m.walks || slices.ContainsFunc(m.slots, d.has)
}

// passes reports whether a row has the value.
func (m *matcher) passes(partition, clustering []byte, v row.View, now int64) bool {
	var one [1][]byte
	values := one[:0]
	if only := m.index.OnlyValue; only == nil || now == ever || !fault.OnlyTerm.Take() {
		values = m.index.values(values, partition, clustering, v, now)
	} else if m.value = only(m.value, partition, clustering, v, now); m.value != nil {
		values = append(values, m.value)
	}
	for _, value := range values {
		if m.room = m.index.appendTerm(m.room[:0], value); m.wants(m.room) {
			m.found++
			return true
		}
	}
	return false
}

// entryBound gives the place among a term's entries that a bound among the table's keys stands for.
func (m *matcher) entryBound(bound []byte) []byte {
	b := append(append(make([]byte, 0, len(m.term)+len(bound)), m.term...), keys.MarkerRow)
	switch n := keys.Split(bound); {
	case len(bound) == keys.StorageBytes: // the end of the table
		b[len(m.term)] = keys.MarkerEnd
		return b
	case n < len(bound): // a marker, and maybe a clustering key
		return append(append(b, bound[keys.StorageBytes:n]...), bound[n+1:]...)
	default:
		return append(b, bound[keys.StorageBytes:]...)
	}
}

// readEntries reads the rows that a term's entries name. The rows' iterator was made before the entries': each row that it shows has its entry.
func (r *reader) readEntries(from source, t *table) error {
	lower := r.match.entryBound(r.lower)
	switch {
	case r.spec.Key != nil:
		lower = append(lower, r.firstRow()...)
	case r.resumed && !r.match.index.Static && bytes.Equal(r.lower, r.resumePrefix):
		lower = append(lower, r.from...)
	}
	upper := r.match.entryBound(r.upper)
	it, err := openEntries(from, r.dead.view.core.viewDead(from, r.match.index.ID), lower, upper, false)
	if err != nil {
		return err
	}
	r.prefix = r.prefix[:0]
	err = r.match.openSieve(from, t, r.spec.Local.Also)
	ahead := r.prefetcher(from, t)
	take := func(one entry) (int, bool, error) {
		return r.takeEntry(t, one.key, one.key[len(r.match.term)+1:], ahead.cold())
	}
	for ok := err == nil && it.first(lower, upper); ok; ok = err == nil && !r.stopped && it.following() {
		place := it.key()[len(r.match.term)+1:]
		// At the limit the row is read, and the page ends behind it.
		if r.outsideSlices(place) || r.match.sieve.lacks(place) && !r.allowance.spent(r.spec, r.work) {
			r.work++
			err = r.steps.Add(r.ctx, 1)
			continue
		}
		_, err = ahead.add(entry{key: it.key()}, take)
	}
	if err == nil {
		_, err = ahead.flush(take)
	}
	return errors.Join(err, it.close(), r.match.sieve.close())
}

func (r *reader) prefetcher(from source, t *table) prefetcher {
	return prefetcher{from: from, t: t, x: r.match.index, blobs: r.disk.blobs, limit: r.spec.RowLimit}
}

// outsideSlices reports whether the read doesn't ask for the row at a place.
func (r *reader) outsideSlices(place []byte) bool {
	if len(r.spec.Slices) == 0 || r.match.index.Static || len(place) < keys.TokenBytes {
		return false
	}
	_, clustering, ok := bytes.Cut(place[keys.TokenBytes:], keys.Terminator)
	return ok && !slices.ContainsFunc(r.spec.Slices, func(s storeapi.Slice) bool { return s.Holds(clustering) })
}

// takeEntry reads the row of an entry, and doubts the entry if the row doesn't match.
func (r *reader) takeEntry(t *table, key, place []byte, cold bool) (size int, done bool, err error) {
	found, before := r.match.found, r.allowance.bytes
	r.match.confines = r.match.confines || cold || before-r.bytesBefore >= blockBytes/seekSteps
	if err = r.steps.Add(r.ctx, entryWork); err == nil {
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
func (r *reader) readEntry(t *table, place []byte) (err error) {
	fault.Index.Take()
	r.seek = append(binary.BigEndian.AppendUint32(r.seek[:0], uint32(t.id)), place...)
	n := 0
	if r.token, r.partitionKey, n = keys.Parse(r.partitionKey[:0], r.seek); n == 0 {
		return keys.UnknownMarker(r.seek)
	}
	if r.match.index.Static {
		return r.readFoundPartition(t, r.seek[:n])
	}
	if !bytes.Equal(r.prefix, r.seek[:n]) {
		r.prefix = append(r.prefix[:0], r.seek[:n]...)
		r.match.slots = append(r.match.slots, doubtSlot(t.id, r.token))
		r.confine()
		r.ok = t.headers.Load() && r.cur.seekPrefixGE(append(r.seek[:n], keys.MarkerHeader))
		if err = r.beginPartition(); err != nil {
			return err
		}
	}
	clustering := place[n-keys.StorageBytes:]
	r.seek = append(append(append(r.seek[:0], r.prefix...), keys.MarkerRow), clustering...)
	if !r.ok || !bytes.Equal(r.cur.key(), r.seek) {
		r.ok = r.cur.seekPrefixGE(r.seek)
	}
	r.work += entryWork
	if r.ok && bytes.Equal(r.cur.key(), r.seek) {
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

// maxStaleEntries bounds the entries that one read doubts. Others are met again.
const maxStaleEntries = 4096

// staleHandover is the least number of entries that a read hands over before its page ends.
var staleHandover = sizes.Vary("storage.staleHandover", 32, 1)

// doubt notes an entry that may be stale.
func (m *matcher) doubt(key, value []byte) {
	if len(m.stale) < maxStaleEntries {
		m.stale = append(m.stale, entry{bytes.Clone(key), bytes.Clone(value)})
	}
}

// sweepSoon leaves what a read has doubted to the cleaner. m may be nil.
func (m *matcher) sweepSoon(to IndexHooks) {
	if m != nil && len(m.stale) > 0 {
		to.SweepSoon(m.index, m.stale)
		m.stale = nil
	}
}

// sweepBehind lets an idle cleaner begin while a read goes on, so that it finds the read's rows still cached.
func (m *matcher) sweepBehind(to IndexHooks) {
	if len(m.stale) >= staleHandover && to.IsIdle() {
		m.sweepSoon(to)
	}
}

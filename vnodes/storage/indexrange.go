package storage

import (
	"bytes"
	"slices"
	"sort"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// maxRangeEntries bounds the entries that a read sorts into the table's order. Where more rows match, a scan finds a page of them as soon.
var maxRangeEntries = sizes.Vary("storage.maxRangeEntries", 20_000, 2)

// between makes the matcher one of all terms in a range.
func (m *matcher) between(b *storeapi.Between) {
	if b.Low == nil || b.High == nil {
		m.term, m.end = keys.TableSpan(m.index.ID)
	}
	if b.Low != nil {
		m.term = m.index.appendTerm(nil, b.Low)
	}
	if b.High != nil {
		m.end = keys.AppendPrefixEnd(nil, m.index.appendTerm(nil, b.High))
	}
	for _, part := range b.Parts {
		m.parts = append(m.parts, termSpan{m.index.appendTerm(nil, part.Low), keys.AppendPrefixEnd(nil, m.index.appendTerm(nil, part.High))})
	}
}

// termSpan is the keys of entries from one up to another.
type termSpan struct{ from, end []byte }

// wants reports whether a term is one that is looked for.
func (m *matcher) wants(term []byte) bool {
	if m.end == nil {
		return bytes.Equal(term, m.term)
	}
	if m.parts != nil {
		i := sort.Search(len(m.parts), func(i int) bool { return bytes.Compare(term, m.parts[i].end) < 0 })
		return i < len(m.parts) && bytes.Compare(term, m.parts[i].from) >= 0
	}
	return bytes.Compare(term, m.term) >= 0 && bytes.Compare(term, m.end) < 0
}

// foundEntry is the key of an entry, and where its entryPlace begins.
type foundEntry struct {
	key     []byte
	placeAt int
}

func (e foundEntry) place() []byte { return e.key[e.placeAt:] }

// keysPerAllocation is how many keys of entries share their memory.
var keysPerAllocation = sizes.Vary("storage.keysPerAllocation", 12, 1)

// readTerms is readEntries of a range of terms, over a range of tokens.
func (r *reader) readTerms(from source, t *table) error {
	m := r.match
	if bytes.Compare(m.term, m.end) >= 0 {
		return nil
	}
	it, err := openEntries(from, r.dead.view.core.viewDead(from, m.index.ID), m.term, m.end, false)
	if err != nil {
		return err
	}
	first, end := r.lower[keys.StorageBytes:], r.upper[keys.StorageBytes:] // end is empty at the table's
	if r.resumed && !m.index.Static && bytes.Equal(r.lower, r.resumePrefix) {
		first = slices.Concat(first, r.from)
	}
	var entries []foundEntry
	var room []byte // of their keys
	seen, parts := 0, m.parts
	if parts == nil {
		parts = []termSpan{{m.term, m.end}}
	}
	for i := 0; i < len(parts) && seen < maxRangeEntries && it.err == nil; i++ {
		ok := it.first(parts[i].from, parts[i].end)
		for ; ok && seen < maxRangeEntries && bytes.Compare(it.key(), parts[i].end) < 0; ok = it.following() {
			if place := entryPlace(it.key()); bytes.Compare(place, first) >= 0 && (len(end) == 0 || bytes.Compare(place, end) < 0) {
				key := it.key()
				if len(key) > len(room) {
					room, entries = make([]byte, keysPerAllocation*len(key)), slices.Grow(entries, keysPerAllocation)
				}
				n := copy(room, key)
				entries, room = append(entries, foundEntry{room[:n:n], n - len(place)}), room[n:]
			}
			seen++
		}
	}
	m.walks = seen < maxRangeEntries
	if err := it.close(); err != nil {
		return err
	}
	if !m.walks {
		return r.scanInsteadOf(entries)
	}
	slices.SortFunc(entries, func(a, b foundEntry) int { return bytes.Compare(a.place(), b.place()) })
	r.prefix = r.prefix[:0]
	ahead := r.prefetcher(from, t)
	take := func(one entry) (int, bool, error) { return r.takeEntry(t, one.key, entryPlace(one.key), ahead.cold()) }
	for i, one := range entries {
		if i > 0 && bytes.Equal(one.place(), entries[i-1].place()) {
			m.doubt(entries[i-1].key, nil)
			m.doubt(one.key, nil)
		} else if r.outsideSlices(one.place()) {
			r.work++
		} else if done, err := ahead.add(entry{key: one.key}, take); done || err != nil {
			return err
		}
	}
	_, err = ahead.flush(take)
	return err
}

// entryPlace returns the key of an entry's row, without table and marker.
func entryPlace(entry []byte) []byte { return entry[keys.Split(entry)+1:] }

// scanInsteadOf scans the table, because a range of terms has too many entries. If most of those that it has passed are
// stale, they go to the sweeper, so that later reads can use the index again.
func (r *reader) scanInsteadOf(entries []foundEntry) error {
	if err := r.readRange(); err != nil {
		return err
	}
	if r.stopped {
		end := slices.Concat(r.prefix[keys.StorageBytes:], r.stop.Clustering)
		entries = slices.DeleteFunc(entries, func(entry foundEntry) bool { return bytes.Compare(entry.place(), end) > 0 })
	}
	if len(entries) > 2*r.match.found && len(r.spec.Slices) == 0 {
		for _, entry := range entries {
			r.match.doubt(entry.key, nil)
		}
	}
	return nil
}

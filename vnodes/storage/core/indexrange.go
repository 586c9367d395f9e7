package core

import (
	"bytes"
	"slices"
	"sort"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// MaxRangeEntries bounds the entries that a read sorts into the table's order. Where more rows match, a scan finds a page of them as soon.
var MaxRangeEntries = sizes.Vary("core.MaxRangeEntries", 20_000, 2)

// Between makes the matcher one of all terms in a range.
func (m *Matcher) Between(b *storeapi.Between) {
	if b.Low == nil || b.High == nil {
		m.Term, m.End = keys.TableSpan(m.Index.ID)
	}
	if b.Low != nil {
		m.Term = m.Index.AppendTerm(nil, b.Low)
	}
	if b.High != nil {
		m.End = keys.AppendPrefixEnd(nil, m.Index.AppendTerm(nil, b.High))
	}
	for _, part := range b.Parts {
		m.parts = append(m.parts, termSpan{m.Index.AppendTerm(nil, part.Low),
			keys.AppendPrefixEnd(nil, m.Index.AppendTerm(nil, part.High))})
	}
}

// termSpan is the keys of entries from one up to another.
type termSpan struct{ from, end []byte }

// Wants reports whether a term is one that is looked for.
func (m *Matcher) Wants(term []byte) bool {
	if m.End == nil {
		return bytes.Equal(term, m.Term)
	}
	if m.parts != nil {
		i := sort.Search(len(m.parts), func(i int) bool { return bytes.Compare(term, m.parts[i].end) < 0 })
		return i < len(m.parts) && bytes.Compare(term, m.parts[i].from) >= 0
	}
	return bytes.Compare(term, m.Term) >= 0 && bytes.Compare(term, m.End) < 0
}

// FoundEntry is the key of an entry, and where its entryPlace begins.
type FoundEntry struct {
	Key     []byte
	PlaceAt int
}

func (e FoundEntry) Place() []byte { return e.Key[e.PlaceAt:] }

// keysPerAllocation is how many keys of entries share their memory.
var keysPerAllocation = sizes.Vary("core.keysPerAllocation", 12, 1)

// readTerms is readEntries of a range of terms, over a range of tokens.
func (r *reader) readTerms(from Source, t *Table) error {
	m := r.match
	if bytes.Compare(m.Term, m.End) >= 0 {
		return nil
	}
	it, err := OpenEntries(from, r.dead.view.core.ViewDead(from, m.Index.ID), m.Term, m.End, false)
	if err != nil {
		return err
	}
	first, end := r.lower[keys.StorageBytes:], r.upper[keys.StorageBytes:] // end is empty at the table's
	if r.resumed && !m.Index.Static && bytes.Equal(r.lower, r.resumePrefix) {
		first = slices.Concat(first, r.from)
	}
	var entries []FoundEntry
	var room []byte // of their keys
	seen, parts := 0, m.parts
	if parts == nil {
		parts = []termSpan{{m.Term, m.End}}
	}
	for i := 0; i < len(parts) && seen < MaxRangeEntries && it.err == nil; i++ {
		ok := it.First(parts[i].from, parts[i].end)
		for ; ok && seen < MaxRangeEntries && bytes.Compare(it.Key(), parts[i].end) < 0; ok = it.Following() {
			if place := entryPlace(it.Key()); bytes.Compare(place, first) >= 0 && (len(end) == 0 || bytes.Compare(place, end) < 0) {
				key := it.Key()
				if len(key) > len(room) {
					room, entries = make([]byte, keysPerAllocation*len(key)), slices.Grow(entries, keysPerAllocation)
				}
				n := copy(room, key)
				entries, room = append(entries, FoundEntry{room[:n:n], n - len(place)}), room[n:]
			}
			seen++
		}
	}
	m.walks = seen < MaxRangeEntries
	if err := it.Close(); err != nil {
		return err
	}
	if !m.walks {
		return r.scanInsteadOf(entries)
	}
	slices.SortFunc(entries, func(a, b FoundEntry) int { return bytes.Compare(a.Place(), b.Place()) })
	r.prefix = r.prefix[:0]
	ahead := r.prefetcher(from, t)
	take := func(one Entry) (int, bool, error) { return r.takeEntry(t, one.Key, entryPlace(one.Key), ahead.Cold()) }
	for i, one := range entries {
		if i > 0 && bytes.Equal(one.Place(), entries[i-1].Place()) {
			m.doubt(entries[i-1].Key, nil)
			m.doubt(one.Key, nil)
		} else if r.outsideSlices(one.Place()) {
			r.work++
		} else if done, err := ahead.add(Entry{Key: one.Key}, take); done || err != nil {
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
func (r *reader) scanInsteadOf(entries []FoundEntry) error {
	if err := r.readRange(); err != nil {
		return err
	}
	if r.stopped {
		end := slices.Concat(r.prefix[keys.StorageBytes:], r.stop.Clustering)
		entries = slices.DeleteFunc(entries, func(entry FoundEntry) bool { return bytes.Compare(entry.Place(), end) > 0 })
	}
	if len(entries) > 2*r.match.found && len(r.spec.Slices) == 0 {
		for _, entry := range entries {
			r.match.doubt(entry.Key, nil)
		}
	}
	return nil
}

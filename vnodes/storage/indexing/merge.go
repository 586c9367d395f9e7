package indexing

import (
	"bytes"
	"cmp"
	"container/heap"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
)

// mergedTermBytes bounds the memory of a termMerge. It has room for about 100,000 terms.
var mergedTermBytes = sizes.Vary("indexing.mergedTermBytes", 8<<20, 1)

// mergedTermOverhead is the memory of a term in a termMerge, beside the key of its entry.
const mergedTermOverhead = 40

// termMerge gives a walk or an audit the entries of a range of terms row by row. In the order of their keys, a row
// with a thousand words would be read and analysed a thousand times. The entries of each term have the table's order,
// so the merge needs only the next entry of each term.
//
// It may skip the entries that are written after it has begun. Their writers report them to the sweeper.
type termMerge struct {
	heads entryHeap // empty: no merge is under way
	end   []byte    // of the range of terms
}

// hasManyTerms reports whether a row may have many entries.
func hasManyTerms(x *core.Index) bool {
	return x.Values != nil && x.OnlyValue == nil && !x.ReadsRows
}

// nextEntries returns the entries for one step of a walk or an audit that has checked all before from. Once they are
// checked, so are all before next. A caller that fails to check them must not use the merge again.
func (s *indexSweep) nextEntries(x *core.Index, from []byte, m *termMerge) (entries []core.Entry, next []byte, err error) {
	lower, upper := keys.TableSpan(x.ID)
	if bytes.Compare(from, lower) > 0 {
		lower = from
	}
	it, err := lend.Iter(s.DB.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper}))
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	if !hasManyTerms(x) {
		for ok := it.First(); ok && len(entries) < walkEntries; ok = it.Next() {
			entries = append(entries, core.Entry{Key: bytes.Clone(it.Key()), Value: bytes.Clone(it.Value())})
		}
		return entries, keyOr(it, upper), it.Error()
	}
	if len(m.heads) == 0 {
		if err := m.begin(s, it); err != nil {
			return nil, nil, err
		}
		m.end = keyOr(it, upper)
	}
	if entries, err = m.take(s, it); len(m.heads) > 0 {
		return entries, lower, err
	}
	m.heads = nil
	return entries, m.end, err
}

// keyOr returns a copy of an iterator's key, or end if it has none.
func keyOr(it lend.Iterator, end []byte) []byte {
	if it.Valid() {
		return bytes.Clone(it.Key())
	}
	return end
}

// begin collects the first entry of as many terms as fit, and leaves the iterator at the next term.
func (m *termMerge) begin(s *indexSweep, it lend.Iterator) error {
	var seek []byte
	for ok, size := it.First(), 0; ok && size < mergedTermBytes && s.ended() == nil; ok = it.SeekGE(seek) {
		s.task.Checkpoint()
		key := bytes.Clone(it.Key())
		term := key[:keys.Split(key)]
		m.heads = append(m.heads, core.FoundEntry{Key: key, PlaceAt: len(term) + 1})
		size += len(key) + mergedTermOverhead
		seek = keys.AppendPrefixEnd(seek[:0], term)
	}
	heap.Init(&m.heads)
	return cmp.Or(it.Error(), s.ended())
}

// take returns the entries of the next rows: walkEntries, and the rest of the last row.
func (m *termMerge) take(s *indexSweep, it lend.Iterator) (entries []core.Entry, _ error) {
	var lastRow, seek []byte
	for len(m.heads) > 0 && (len(entries) < walkEntries || bytes.Equal(m.heads[0].Place(), lastRow)) {
		s.task.Checkpoint()
		head := &m.heads[0]
		entries, lastRow = append(entries, core.Entry{Key: head.Key}), head.Place()
		if seek = append(append(seek[:0], head.Key...), 0); it.SeekPrefixGE(seek) {
			head.Key = bytes.Clone(it.Key())
			heap.Fix(&m.heads, 0)
		} else if err := it.Error(); err != nil {
			return nil, err
		} else {
			heap.Pop(&m.heads)
		}
	}
	return entries, nil
}

// entryHeap orders entries by their rows.
type entryHeap []core.FoundEntry

func (h entryHeap) Len() int           { return len(h) }
func (h entryHeap) Less(i, j int) bool { return bytes.Compare(h[i].Place(), h[j].Place()) < 0 }
func (h entryHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *entryHeap) Push(one any)      { *h = append(*h, one.(core.FoundEntry)) }

// Pop returns nil, because nobody needs the entry.
func (h *entryHeap) Pop() any {
	*h = (*h)[:len(*h)-1]
	return nil
}

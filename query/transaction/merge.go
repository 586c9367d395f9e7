package transaction

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file lays the buffered writes over a page. They are merged with it as the answer of one more replica would be.

// overlay merges stored pages with own writes, which it stamps above them and not before now. The rows of own ascend.
// stop is where own ends, or nil. It overwrites the elements of own.
func overlay(spec *storeapi.ReadSpec, stored [][]byte, own []row.Mutation, stop *row.Position, now int64) ([]byte, error) {
	stamp := now
	for _, page := range stored {
		latest, err := row.LatestOf(page)
		if err != nil {
			return nil, err
		}
		stamp = max(stamp, latest+2) // deletions get one less
	}
	for i := range own {
		var err error
		if own[i], err = exec.Restamp(&own[i], stamp); err != nil {
			return nil, err
		}
	}
	pages := append(make([][]byte, 0, 3), stored...) // on the stack
	return readrepair.Union(append(pages, spec.PageOf(own, stop)), spec.Reverse, spec.Descending())
}

// stopOf returns where a page has stopped, or nil.
func stopOf(page []byte) (*row.Position, error) {
	var r row.PageReader
	for r.Reset(page); ; {
		if event, err := r.Next(); err != nil || event == row.PageEnd {
			return r.Stop(), err
		}
	}
}

// window is the rows of a partition that a read covers: ascending, disjoint slices. An empty one has no row.
type window []storeapi.Slice

var allRows = window{{Start: []byte{}}}

// successor returns the first key after a key.
func successor(key []byte) []byte { return append(slices.Clip(key), 0) }

// windowOf returns what a read covers of a partition, up to where its page has stopped. stop may be nil. The
// result shares memory with both.
func windowOf(spec *storeapi.ReadSpec, key []byte, stop *row.Position) window {
	inside := func(at *row.Position) bool {
		return at != nil && !at.Done && at.Clustering != nil && bytes.Equal(at.Key, key)
	}
	edge := func(at *row.Position) []byte { // between the rows that were read and those that come
		if at.Inclusive == spec.Reverse {
			return successor(at.Clustering)
		}
		return at.Clustering
	}
	var low, high []byte
	if inside(spec.After) {
		low = edge(spec.After)
	}
	if inside(stop) {
		high = edge(stop)
	} else if stop != nil && !stop.Done {
		return nil
	}
	if spec.Reverse {
		low, high = high, low
	}
	asked := window(spec.Slices)
	if len(asked) == 0 {
		asked = allRows
	}
	if low == nil && high == nil && !slices.ContainsFunc(asked, isEmpty) {
		return asked
	}
	var w window
	for _, s := range asked {
		if bytes.Compare(s.Start, low) < 0 {
			s.Start = low
		}
		if high != nil && (s.End == nil || bytes.Compare(high, s.End) < 0) {
			s.End = high
		}
		if !isEmpty(s) {
			w = append(w, s)
		}
	}
	return w
}

func isEmpty(s storeapi.Slice) bool { return s.End != nil && bytes.Compare(s.Start, s.End) >= 0 }

// isOnlyRow reports whether a window is txn.OnlyRow, which needs no memory of its own.
func (w window) isOnlyRow() bool {
	key, ok := w.point()
	return ok && len(key) == 0
}

// clone returns a window that outlasts its request. The caller must not change it.
func (w window) clone() (own window) {
	if w.isOnlyRow() {
		return txn.OnlyRow
	}
	for _, s := range w {
		own = append(own, storeapi.Slice{Start: append([]byte{}, s.Start...), End: bytes.Clone(s.End)})
	}
	return own
}

// key returns bytes that only an equal window has.
func (w window) key() []byte {
	if w.isOnlyRow() {
		return nil
	}
	key := make([]byte, 1, 32)
	for _, s := range w {
		key = append(binary.AppendUvarint(key, uint64(len(s.Start))), s.Start...)
		key = append(binary.AppendUvarint(key, uint64(len(s.End))), s.End...)
	}
	return key
}

// point returns the key of a window of one row.
func (w window) point() ([]byte, bool) {
	if len(w) != 1 {
		return nil, false
	}
	key, cut := bytes.CutSuffix(w[0].End, []byte{0})
	return key, cut && bytes.Equal(key, w[0].Start)
}

func (w window) contains(key []byte) bool {
	i, found := slices.BinarySearchFunc(w, key, func(s storeapi.Slice, key []byte) int { return bytes.Compare(s.Start, key) })
	return found || i > 0 && (w[i-1].End == nil || bytes.Compare(key, w[i-1].End) < 0)
}

// union returns the slices of a read that covers some windows. It is never empty, which would mean all rows.
func union(all window) (merged []storeapi.Slice) {
	if len(all) == 1 {
		return all
	}
	all = slices.Clone(all)
	slices.SortFunc(all, func(a, b storeapi.Slice) int { return bytes.Compare(a.Start, b.Start) })
	for _, s := range all {
		if len(merged) == 0 {
			merged = append(merged, s)
			continue
		}
		switch last := &merged[len(merged)-1]; {
		case last.End == nil:
		case bytes.Compare(s.Start, last.End) > 0:
			merged = append(merged, s)
		case s.End == nil || bytes.Compare(s.End, last.End) > 0:
			last.End = s.End
		}
	}
	if merged == nil {
		return []storeapi.Slice{{Start: []byte{}, End: []byte{0}}}
	}
	return merged
}

package transaction

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// This file lays the buffered writes over a page. They are merged with it as the answer of one more replica would be.

// upTo returns the fragments of the writes up to a number.
func upTo(all []fragment, number int64) (list [][]byte) {
	for _, f := range all {
		if f.number <= number {
			list = append(list, f.bytes)
		}
	}
	return list
}

// merged returns a partition's writes up to a number, for the rows in a window, in ascending order.
func (p *partition) merged(number int64, in window) (m row.Mutation, err error) {
	m = row.Mutation{Storage: p.table.Storage, Token: p.token, Key: p.key}
	if headers := upTo(p.headers, number); headers != nil {
		if m.Header, err = row.MergeHeaders(nil, headers...); err != nil {
			return m, err
		}
	}
	keys, ok := in.points() // a foreign key reads two rows of a partition that may have many
	if !ok {
		for key := range p.rows {
			if in.contains([]byte(key)) {
				keys = append(keys, key)
			}
		}
		slices.Sort(keys)
	}
	for _, key := range keys {
		fragments := upTo(p.rows[key], number)
		if fragments == nil {
			continue
		}
		cells, err := row.Merge(nil, fragments...)
		if err != nil {
			return m, err
		}
		m.Rows = append(m.Rows, row.Entry{Clustering: append([]byte{}, key...), Fragment: cells})
	}
	return m, nil
}

func comparePartitions(token vnodes.Token, key []byte, otherToken vnodes.Token, otherKey []byte) int {
	return cmp.Or(cmp.Compare(token, otherToken), bytes.Compare(key, otherKey))
}

// direction is -1 if a read takes its partitions in descending order, and otherwise 1.
func direction(spec *storage.ReadSpec) int {
	if spec.Descending() {
		return -1
	}
	return 1
}

// own returns the writes up to a number that a read would meet, in the order of their partitions.
func (b *Buffer) own(spec *storage.ReadSpec, number int64) (list []row.Mutation, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := b.tables[spec.Storage]
	if t == nil || t.writes == 0 {
		return nil, nil
	}
	candidates := t.partitions
	if spec.Key != nil {
		candidates = map[string]*partition{"": t.partitions[string(spec.Key)]}
	}
	for _, p := range candidates {
		if p == nil || len(p.headers)+len(p.rows) == 0 || !spec.Reaches(p.token, p.key) {
			continue
		}
		m, err := p.merged(number, windowOf(spec, p.key, nil))
		if err != nil {
			return nil, err
		}
		if m.Header != nil || m.Rows != nil {
			list = append(list, m)
		}
	}
	slices.SortFunc(list, func(a, b row.Mutation) int {
		return direction(spec) * comparePartitions(a.Token, a.Key, b.Token, b.Key)
	})
	return list, nil
}

// overlay merges stored pages with own writes, which it stamps above them and not before now. The rows of own ascend.
// stop is where own ends, or nil.
func overlay(spec *storage.ReadSpec, stored [][]byte, own []row.Mutation, stop *row.Position, now int64) ([]byte, error) {
	stamp := now
	for _, page := range stored {
		latest, err := row.LatestOf(page)
		if err != nil {
			return nil, err
		}
		stamp = max(stamp, latest+2) // deletions get one less
	}
	stamped := make([]row.Mutation, len(own))
	for i := range own {
		var err error
		if stamped[i], err = exec.Restamp(&own[i], stamp); err != nil {
			return nil, err
		}
	}
	merged, err := readrepair.MergeInOrder(spec.Storage, append(stored, spec.PageOf(stamped, stop)), spec.Reverse, spec.Descending())
	if err != nil {
		return nil, err
	}
	return merged.Page, nil
}

// window is the rows of a partition that a read covers: ascending, disjoint slices. An empty one has no row.
type window []storage.Slice

var allRows = window{{Start: []byte{}}}

// successor returns the first key after a key.
func successor(key []byte) []byte { return append(slices.Clip(key), 0) }

// windowOf returns what a read covers of a partition, up to where its page has stopped. stop may be nil.
func windowOf(spec *storage.ReadSpec, key []byte, stop *row.Position) window {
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
	var w window
	for _, s := range asked {
		if bytes.Compare(s.Start, low) < 0 {
			s.Start = low
		}
		if high != nil && (s.End == nil || bytes.Compare(high, s.End) < 0) {
			s.End = high
		}
		if s.End == nil || bytes.Compare(s.Start, s.End) < 0 {
			w = append(w, storage.Slice{Start: append([]byte{}, s.Start...), End: bytes.Clone(s.End)})
		}
	}
	return w
}

// point returns the key of a window of one row.
func (w window) point() ([]byte, bool) {
	if len(w) != 1 || !bytes.Equal(w[0].End, successor(w[0].Start)) {
		return nil, false
	}
	return w[0].Start, true
}

// points returns the keys of a window whose slices have one row each.
func (w window) points() (keys []string, ok bool) {
	for i := range w {
		key, ok := w[i : i+1].point()
		if !ok {
			return nil, false
		}
		keys = append(keys, string(key))
	}
	return keys, true
}

func (w window) contains(key []byte) bool {
	i, found := slices.BinarySearchFunc(w, key, func(s storage.Slice, key []byte) int { return bytes.Compare(s.Start, key) })
	return found || i > 0 && (w[i-1].End == nil || bytes.Compare(key, w[i-1].End) < 0)
}

// union returns the slices of a read that covers some windows. It is never empty, which would mean all rows.
func union(all window) (merged []storage.Slice) {
	slices.SortFunc(all, func(a, b storage.Slice) int { return bytes.Compare(a.Start, b.Start) })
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
		return []storage.Slice{{Start: []byte{}, End: []byte{0}}}
	}
	return merged
}

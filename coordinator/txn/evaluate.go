package txn

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file helps the callers of Transact to name rows, to decode the pages that they get, and to combine their writes.

// PartitionID identifies a partition as the key of a map.
type PartitionID struct {
	Storage row.StorageID
	Key     string
}

// OnlyRow is the slice of the one row that a partition without clustering columns has.
var OnlyRow = []storeapi.Slice{{Start: []byte{}, End: []byte{0}}}

// ReadRows returns the read of a partition's header and the rows with some clustering keys.
func (p Partition) ReadRows(now int64, keys ...[]byte) Read {
	spec := storeapi.ReadSpec{Storage: p.Table.Storage, Token: p.Token, Key: p.Key, Now: now, Slices: OnlyRow}
	if len(keys) > 0 {
		keys = slices.CompactFunc(slices.SortedFunc(slices.Values(keys), bytes.Compare), bytes.Equal)
		spec.Slices = make([]storeapi.Slice, len(keys))
		for i, key := range keys {
			end := append(slices.Clone(key), 0)
			spec.Slices[i] = storeapi.Slice{Start: end[:len(key):len(key)], End: end}
		}
	}
	return Read{Table: p.Table, Spec: spec}
}

// Contents is what a partition held when it was read.
type Contents struct {
	Header row.Header
	Static row.View
	Rows   map[string]row.View // by clustering key, with their missing values
}

// Add decodes a page, and retains its memory. It returns the position at which the page stopped early, or nil.
func (c *Contents) Add(t *schema.Table, page []byte) (stop *row.Position, err error) {
	var reader row.PageReader
	reader.Reset(page)
	unreadable := t.Unreadable() // such cells make no row exist for a condition
	for {
		event, err := reader.Next()
		if err != nil {
			return nil, err
		}
		switch event {
		case row.PagePartition:
			c.Header, c.Static = reader.Header, unreadable.Visible(reader.Header.Static)
		case row.PageRow:
			c.Rows[string(reader.Clustering)] = t.Missing().Fill(unreadable.Visible(reader.Row))
		case row.PageEnd:
			return reader.Stop(), nil
		}
	}
}

// PageAfter merges complete pages of a partition and some mutations.
func PageAfter(t *schema.Table, pages [][]byte, mutations ...*row.Mutation) ([]byte, error) {
	pages = slices.Clip(pages)
	for _, m := range mutations {
		page, err := m.Page()
		if err != nil {
			return nil, err
		}
		pages = append(pages, page)
	}
	if len(pages) == 1 {
		return pages[0], nil
	}
	merged, err := readrepair.Merge(t.Storage, pages, false)
	if err != nil {
		return nil, err
	}
	return merged.Page, nil
}

// ContentsOf decodes the result of PageAfter.
func ContentsOf(t *schema.Table, pages [][]byte, mutations ...*row.Mutation) (Contents, error) {
	contents := Contents{Rows: map[string]row.View{}}
	page, err := PageAfter(t, pages, mutations...)
	if err == nil {
		_, err = contents.Add(t, page)
	}
	return contents, err
}

// MergeWrites puts the mutations of one partition together, in the place of its first. It does not change writes, and
// returns that list itself if each partition occurs once.
func MergeWrites(writes []coordinator.Write) ([]coordinator.Write, error) {
	if len(writes) < 2 {
		return writes, nil
	}
	sets := row.Duplicates(len(writes), func(i, j int) int {
		a, b := &writes[i].Mutation, &writes[j].Mutation
		return cmp.Or(cmp.Compare(a.Storage, b.Storage), bytes.Compare(a.Key, b.Key))
	})
	if len(sets) == 0 {
		return slices.Clip(writes), nil
	}
	merged, left := make([]*row.Mutation, len(writes)), len(writes) // nil: it is merged into an earlier one
	for i := range writes {
		merged[i] = &writes[i].Mutation
	}
	var parts []*row.Mutation
	for _, same := range sets {
		parts = slices.Grow(parts[:0], len(same))
		for _, i := range same {
			parts, merged[i] = append(parts, merged[i]), nil
		}
		m, err := row.MergeMutations(parts)
		if err != nil {
			return nil, err
		}
		merged[same[0]], left = m, left-len(same)+1
	}
	out := make([]coordinator.Write, 0, left)
	for i, m := range merged {
		if m != nil {
			out = append(out, writes[i])
			out[len(out)-1].Mutation = *m
		}
	}
	return out, nil
}

// MayHaveWritten reports whether a round's error leaves its outcome open.
func MayHaveWritten(err error) bool {
	failure, failed := errors.AsType[*coordinator.Failure](err)
	return OutcomeUnknown(err) || failed && failure.Write
}

// InParallel runs jobs 0 to n-1, at most so many at a time, and starts none after one has failed. It returns how many
// succeeded or may have, and the first error.
func InParallel(n, most int, job func(i int) error) (int, error) {
	var next, done atomic.Int64
	var failure atomic.Pointer[error]
	safely := func(i int) (err error) {
		defer budget.Recover(&err, "writing rows")
		return job(i)
	}
	work := func() {
		for i := int(next.Add(1)) - 1; i < n && failure.Load() == nil; i = int(next.Add(1)) - 1 {
			err := safely(i)
			if err == nil || MayHaveWritten(err) {
				done.Add(1)
			}
			if err != nil {
				failure.CompareAndSwap(nil, &err)
			}
		}
	}
	var workers sync.WaitGroup
	for range min(n, most) - 1 {
		workers.Go(work)
	}
	work()
	workers.Wait()
	if failed := failure.Load(); failed != nil {
		return int(done.Load()), *failed
	}
	return n, nil
}

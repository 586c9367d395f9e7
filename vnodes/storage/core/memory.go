package core

import (
	"bytes"
	"sync"

	"github.com/cespare/xxhash/v2"
	"github.com/google/btree"

	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
)

const (
	btreeDegree = 32
	// itemOverhead is what an item takes in memory beside its bytes, about.
	itemOverhead = 64
)

// memItem is one row or header. Its bytes are never changed: a write puts a new item in its place, so that readers keep
// what they hold.
type memItem struct{ key, value []byte }

func lessItem(a, b memItem) bool { return bytes.Compare(a.key, b.key) < 0 }

// memTree is a B-tree. As an interface, it is not compiled again by every importer.
type memTree interface {
	Get(memItem) (memItem, bool)
	ReplaceOrInsert(memItem) (memItem, bool)
	Delete(memItem) (memItem, bool)
	AscendRange(from, to memItem, visit btree.ItemIteratorG[memItem])
}

// MemoryTable keeps a table's rows and headers under the same keys as the disk does. Readers of one partition hold mu
// shared for a page; readers of a token range take a copy-on-write clone and hold nothing.
type MemoryTable struct {
	mu   sync.RWMutex
	tree memTree
	full *stripes.FullKeys
}

func newMemTable(full *stripes.FullKeys) *MemoryTable {
	return &MemoryTable{tree: btree.NewG(btreeDegree, lessItem), full: full}
}

// applyMemory writes the mutations of memory tables, those of one table atomically.
func (s *TableSet) applyMemory(ms []row.Mutation) {
	for i := range ms {
		if t := s.Get(ms[i].Storage); t != nil && t.Memory != nil && !seenBefore(ms, i) {
			t.Memory.apply(ms, t.ID)
		}
	}
}

// seenBefore reports whether an earlier mutation was for the same table.
func seenBefore(ms []row.Mutation, i int) bool {
	for j := range i {
		if ms[j].Storage == ms[i].Storage {
			return true
		}
	}
	return false
}

// apply writes the mutations for table id.
func (t *MemoryTable) apply(ms []row.Mutation, id row.StorageID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range ms {
		m := &ms[i]
		if m.Storage != id {
			continue
		}
		prefix := keys.AppendPrefix(nil, m.Storage, m.Token, m.Key)
		if len(m.Header) > 0 {
			t.merge(append(prefix, keys.MarkerHeader), true, m.Header)
		}
		for r := range m.Rows {
			if len(m.Rows[r].Fragment) > 0 {
				key := append(append(prefix[:len(prefix):len(prefix)], keys.MarkerRow), m.Rows[r].Clustering...)
				t.merge(key, false, m.Rows[r].Fragment)
			}
		}
	}
}

// merge is called with mu held. Fragments are valid (admitted by their decoder), and so is what is stored, so merging
// them can't fail.
func (t *MemoryTable) merge(key []byte, header bool, fragment []byte) {
	var value []byte
	var err error
	if old, ok := t.tree.Get(memItem{key: key}); ok {
		value, err = keys.MergeFragments(nil, header, [][]byte{old.value, fragment})
	} else {
		value, err = keys.MergeFragments(nil, header, [][]byte{fragment})
	}
	if err != nil {
		panic("storage: a memory table was given an invalid row: " + err.Error())
	}
	t.tree.ReplaceOrInsert(memItem{key: key, value: value})
	if len(value) >= limits.Row || t.full.Any() {
		t.full.Learn(xxhash.Sum64(key), len(value))
	}
}

func (t *MemoryTable) deleteRange(lower, upper []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var doomed []memItem
	t.tree.AscendRange(memItem{key: lower}, memItem{key: upper}, func(i memItem) bool {
		doomed = append(doomed, i)
		return true
	})
	for _, i := range doomed {
		t.tree.Delete(i)
	}
}

func (t *MemoryTable) size(lower, upper []byte) (total uint64) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	t.tree.AscendRange(memItem{key: lower}, memItem{key: upper}, func(i memItem) bool {
		total += uint64(len(i.key) + len(i.value) + itemOverhead)
		return true
	})
	return total
}

// maxMemChunk is the room for items in a memCursor.
const maxMemChunk = 64

// memChunk is how many items a memCursor takes from the tree at once.
var memChunk = sizes.Vary("core.memChunk", maxMemChunk, 1)

// memCursor walks over a memTable. It holds mu shared where single is set, a clone otherwise.
type memCursor struct {
	table        *MemoryTable
	tree         *btree.BTreeG[memItem]
	lower, upper []byte
	items        [maxMemChunk]memItem
	n, at        int
	reverse      bool // items descend
	single       bool
}

func newMemCursor(t *MemoryTable, lower, upper []byte, single bool) *memCursor {
	c := &memCursor{table: t, lower: lower, upper: upper, single: single}
	if single {
		t.mu.RLock()
		c.tree = t.tree.(*btree.BTreeG[memItem])
		return c
	}
	t.mu.Lock()
	c.tree = t.tree.(*btree.BTreeG[memItem]).Clone()
	t.mu.Unlock()
	return c
}

func (c *memCursor) SeekPrefixGE(key []byte) bool { return c.SeekGE(key) }

func (c *memCursor) SeekGE(key []byte) bool {
	if bytes.Compare(key, c.lower) < 0 {
		key = c.lower
	}
	c.n, c.at, c.reverse = 0, 0, false
	c.tree.AscendRange(memItem{key: key}, memItem{key: c.upper}, c.take)
	return c.n > 0
}

func (c *memCursor) SeekLT(key []byte) bool {
	if bytes.Compare(key, c.upper) > 0 {
		key = c.upper
	}
	c.n, c.at, c.reverse = 0, 0, true
	c.tree.DescendLessOrEqual(memItem{key: key}, func(i memItem) bool {
		if bytes.Equal(i.key, key) {
			return true
		}
		return bytes.Compare(i.key, c.lower) >= 0 && c.take(i)
	})
	return c.n > 0
}

// take fills the chunk.
func (c *memCursor) take(i memItem) bool {
	c.items[c.n] = i
	c.n++
	return c.n < memChunk
}

func (c *memCursor) Next() bool {
	switch {
	case c.reverse:
		return c.SeekGE(append(bytes.Clone(c.Key()), 0))
	case c.at+1 < c.n:
		c.at++
		return true
	case c.n < memChunk:
		c.n = 0
		return false
	}
	return c.SeekGE(append(bytes.Clone(c.Key()), 0))
}

func (c *memCursor) Prev() bool {
	switch {
	case !c.reverse:
		return c.SeekLT(c.Key())
	case c.at+1 < c.n:
		c.at++
		return true
	case c.n < memChunk:
		c.n = 0
		return false
	}
	return c.SeekLT(c.Key())
}

func (c *memCursor) NextPrefix() bool {
	k := c.Key()
	return c.SeekGE(keys.AppendPrefixEnd(nil, k[:keys.Split(k)]))
}

func (c *memCursor) Key() []byte            { return c.items[c.at].key }
func (c *memCursor) Value() ([]byte, error) { return c.items[c.at].value, nil }
func (c *memCursor) Close() error {
	if c.single {
		c.table.mu.RUnlock()
	}
	return nil
}

// Lock keeps readers and writers out.
func (t *MemoryTable) Lock() (unlock func()) {
	t.mu.Lock()
	return t.mu.Unlock
}

// Rewrite replaces a key's value, if it has one, by what stays of it. REQUIRES: lock.
func (t *MemoryTable) Rewrite(key []byte, stays func(value []byte) ([]byte, error)) (err error) {
	item, ok := t.tree.Get(memItem{key: key})
	if !ok {
		return nil
	}
	switch item.value, err = stays(item.value); {
	case err != nil:
	case len(item.value) == 0:
		t.tree.Delete(item)
	default:
		t.tree.ReplaceOrInsert(item)
	}
	return err
}

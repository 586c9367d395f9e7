package transaction

import (
	"bytes"
	"cmp"

	"github.com/google/btree"

	"github.com/nodedb/nodedb/vnodes"
)

// treeKey is a key of a tree. Only partitions have a token.
type treeKey struct {
	token vnodes.Token
	key   []byte
}

func (p treeKey) compare(other treeKey) int {
	if p.token != other.token {
		return cmp.Compare(p.token, other.token)
	}
	return bytes.Compare(p.key, other.key)
}

// tree is an ordered map. Most trees of a transaction have one item, and such a tree allocates nothing. The zero value is
// empty. It is not safe for concurrent use, and must not change during a walk.
type tree[V any] struct{ items }

// get returns nil for a missing key.
func (t *tree[V]) get(at treeKey) *V {
	value, _ := t.items.get(at).(*V)
	return value
}

// put adds a missing key, whose bytes it keeps.
func (t *tree[V]) put(at treeKey, value *V) { t.items.put(item{at, value}) }

// all visits the values in ascending order.
func (t *tree[V]) all(yield func(*V) bool) { t.walk(nil, false, yield) }

// walk visits the values from a key on, which is included. For nil it begins at one end.
func (t *tree[V]) walk(from *treeKey, descending bool, yield func(*V) bool) {
	t.items.walk(from, descending, func(i item) bool { return yield(i.value.(*V)) })
}

// items is a tree without the type of its values. Its fields don't name the B-tree's type either, or every importer would
// compile the B-tree again (CONTRIBUTING.md, "Build time").
type items struct {
	only    item // unless there are several
	several any  // nil, or an itemTree
}

type itemTree = *btree.BTreeG[item]

type item struct {
	treeKey
	value any
}

func newBTree[T any](less btree.LessFunc[T]) *btree.BTreeG[T] {
	const degree = 16
	return btree.NewWithFreeListG(degree, less, btree.NewFreeListG[T](0))
}

// len is not inlined, which would show the B-tree to importers.
//
//go:noinline
func (t *items) len() int {
	switch several, _ := t.several.(itemTree); {
	case several != nil:
		return several.Len()
	case t.only.value != nil:
		return 1
	}
	return 0
}

func (t *items) get(at treeKey) any {
	if several, ok := t.several.(itemTree); ok {
		found, _ := several.Get(item{treeKey: at})
		return found.value
	}
	if t.only.compare(at) != 0 {
		return nil
	}
	return t.only.value
}

func (t *items) put(i item) {
	if t.len() == 0 {
		*t = items{only: i}
		return
	}
	several, ok := t.several.(itemTree)
	if !ok {
		several = newBTree(func(a, b item) bool { return a.compare(b.treeKey) < 0 })
		several.ReplaceOrInsert(t.only)
		*t = items{several: several}
	}
	several.ReplaceOrInsert(i)
}

func (t *items) remove(at treeKey) {
	if several, ok := t.several.(itemTree); ok {
		several.Delete(item{treeKey: at})
	} else if t.only.compare(at) == 0 {
		t.only = item{}
	}
}

// removeAll removes some distinct keys that the tree has.
func (t *items) removeAll(keys []treeKey) {
	if len(keys) == t.len() {
		*t = items{}
		return
	}
	for _, at := range keys {
		t.remove(at)
	}
}

func (t *items) walk(from *treeKey, descending bool, visit func(item) bool) {
	switch several, _ := t.several.(itemTree); {
	case several == nil:
		if t.only.value != nil && (from == nil || direction(descending)*t.only.compare(*from) >= 0) {
			visit(t.only)
		}
	case from == nil && descending:
		several.Descend(visit)
	case from == nil:
		several.Ascend(visit)
	case descending:
		several.DescendLessOrEqual(item{treeKey: *from}, visit)
	default:
		several.AscendGreaterOrEqual(item{treeKey: *from}, visit)
	}
}

// direction is the factor that makes a comparison one in the order of a read.
func direction(descending bool) int {
	if descending {
		return -1
	}
	return 1
}

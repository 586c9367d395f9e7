package transaction

import (
	"bytes"
	"cmp"

	"github.com/google/btree"

	"github.com/nodedb/nodedb/vnodes"
)

// place is a key of a tree. Only partitions have a token.
type place struct {
	token vnodes.Token
	key   []byte
}

func (p place) compare(other place) int {
	if p.token != other.token {
		return cmp.Compare(p.token, other.token)
	}
	return bytes.Compare(p.key, other.key)
}

// tree is an ordered map. Most trees of a transaction have one item, and such a tree allocates nothing. The zero value is
// empty. It is not safe for concurrent use, and must not change during a walk.
type tree[V any] struct {
	only    item[V] // unless there are several
	several *btree.BTreeG[item[V]]
}

type item[V any] struct {
	place
	value *V
}

func newBTree[T any](less btree.LessFunc[T]) *btree.BTreeG[T] {
	const degree = 16
	return btree.NewWithFreeListG(degree, less, btree.NewFreeListG[T](0))
}

func (t *tree[V]) len() int {
	switch {
	case t.several != nil:
		return t.several.Len()
	case t.only.value != nil:
		return 1
	}
	return 0
}

// get returns nil for a missing key.
func (t *tree[V]) get(at place) *V {
	if t.several != nil {
		found, _ := t.several.Get(item[V]{place: at})
		return found.value
	}
	if t.only.compare(at) != 0 {
		return nil
	}
	return t.only.value
}

// put adds a missing key, whose bytes it keeps.
func (t *tree[V]) put(at place, value *V) {
	if t.len() == 0 {
		*t = tree[V]{only: item[V]{at, value}}
		return
	}
	if t.several == nil {
		t.several = newBTree(func(a, b item[V]) bool { return a.compare(b.place) < 0 })
		t.several.ReplaceOrInsert(t.only)
		t.only = item[V]{}
	}
	t.several.ReplaceOrInsert(item[V]{at, value})
}

func (t *tree[V]) remove(at place) {
	if t.several != nil {
		t.several.Delete(item[V]{place: at})
	} else if t.only.compare(at) == 0 {
		t.only = item[V]{}
	}
}

// all visits the values in ascending order.
func (t *tree[V]) all(yield func(*V) bool) { t.walk(nil, false, yield) }

// walk visits the values from a place on, which is included. For nil it begins at one end.
func (t *tree[V]) walk(from *place, descending bool, yield func(*V) bool) {
	visit := func(i item[V]) bool { return yield(i.value) }
	switch {
	case t.several == nil:
		if t.only.value != nil && (from == nil || direction(descending)*t.only.compare(*from) >= 0) {
			yield(t.only.value)
		}
	case from == nil && descending:
		t.several.Descend(visit)
	case from == nil:
		t.several.Ascend(visit)
	case descending:
		t.several.DescendLessOrEqual(item[V]{place: *from}, visit)
	default:
		t.several.AscendGreaterOrEqual(item[V]{place: *from}, visit)
	}
}

// direction is the factor that makes a comparison one in the order of a read.
func direction(descending bool) int {
	if descending {
		return -1
	}
	return 1
}

// Package trie has an immutable map whose versions share all that they have in common. A change copies a few small
// nodes, and comparing two versions costs as much as they differ. Start reading at Map.
//
// A Map has functions instead of methods. Most packages can reach a Map through the schema, and each of them would
// compile all methods again (CONTRIBUTING.md, "Build time").
package trie

import (
	"hash/maphash"
	"iter"
	"slices"
)

const (
	fanoutBits = 4
	fanout     = 1 << fanoutBits
	maxDepth   = 64 / fanoutBits // a leaf at this depth has keys with one hash, and is never split
	leafSize   = 8
)

var seed = maphash.MakeSeed()

// Map is a hash trie. The zero value is empty. A zero V stands for a missing key. Its order differs between processes.
//
// Each entry has marks, which are bits that the caller defines. A node has the union of the marks below it, so Having
// skips the parts without a match.
type Map[K, V comparable] struct{ root *node[K, V] }

// node has either children or entries. It is never empty, and never changes once a Map has it.
type node[K, V comparable] struct {
	children *[fanout]*node[K, V]
	entries  []entry[K, V]
	count    int
	marks    uint32
}

type entry[K, V comparable] struct {
	key   K
	value V
	marks uint32
}

// Len returns the number of keys.
func Len[K, V comparable](m Map[K, V]) int {
	if m.root == nil {
		return 0
	}
	return m.root.count
}

// Marks returns the union of the marks of all entries.
func Marks[K, V comparable](m Map[K, V]) uint32 {
	if m.root == nil {
		return 0
	}
	return m.root.marks
}

// Get returns the value of a key, or the zero V.
func Get[K, V comparable](m Map[K, V], key K) (value V) {
	n := m.root
	if n != nil && n.children != nil {
		for hash := maphash.Comparable(seed, key); n != nil && n.children != nil; hash >>= fanoutBits {
			n = n.children[hash%fanout]
		}
	}
	if n == nil {
		return value
	}
	for i := range n.entries {
		if e := &n.entries[i]; e.key == key {
			return e.value
		}
	}
	return value
}

// With returns the map in which a key has a value and marks. The zero V removes the key.
func With[K, V comparable](m Map[K, V], key K, value V, marks uint32) Map[K, V] {
	return Map[K, V]{with(m.root, entry[K, V]{key, value, marks}, 0)}
}

// Without returns the map without a key.
func Without[K, V comparable](m Map[K, V], key K) Map[K, V] {
	var none V
	return With(m, key, none, 0)
}

func slot[K comparable](key K, depth int) uint64 {
	return maphash.Comparable(seed, key) >> (depth * fanoutBits) % fanout
}

func with[K, V comparable](n *node[K, V], e entry[K, V], depth int) *node[K, V] {
	if n != nil && n.children != nil {
		children, i := *n.children, slot(e.key, depth)
		children[i] = with(children[i], e, depth+1)
		return newBranch(&children)
	}
	var entries []entry[K, V]
	if n != nil {
		entries = append(make([]entry[K, V], 0, len(n.entries)+1), n.entries...)
		entries = slices.DeleteFunc(entries, func(old entry[K, V]) bool { return old.key == e.key })
	}
	var none V
	if e.value != none {
		entries = append(entries, e)
	}
	return newNode(entries, depth)
}

// newNode returns a leaf, a branch if the entries are too many for one, or nil if there are none.
func newNode[K, V comparable](entries []entry[K, V], depth int) *node[K, V] {
	if len(entries) == 0 {
		return nil
	}
	if len(entries) > leafSize && depth < maxDepth {
		var children [fanout]*node[K, V]
		for _, e := range entries {
			i := slot(e.key, depth)
			children[i] = with(children[i], e, depth+1)
		}
		return newBranch(&children)
	}
	n := &node[K, V]{entries: entries, count: len(entries)}
	for i := range entries {
		n.marks |= entries[i].marks
	}
	return n
}

func newBranch[K, V comparable](children *[fanout]*node[K, V]) *node[K, V] {
	n := &node[K, V]{children: children}
	for _, child := range children {
		if child != nil {
			n.count += child.count
			n.marks |= child.marks
		}
	}
	if n.count == 0 {
		return nil
	}
	return n
}

// Values yields all values.
func Values[K, V comparable](m Map[K, V]) iter.Seq[V] { return Having(m, 0) }

// Having yields the values that have one of some marks. With no marks, it yields all.
func Having[K, V comparable](m Map[K, V], marks uint32) iter.Seq[V] {
	return func(yield func(V) bool) {
		walk(m.root, marks, func(e *entry[K, V]) bool { return yield(e.value) })
	}
}

func walk[K, V comparable](n *node[K, V], marks uint32, visit func(*entry[K, V]) bool) bool {
	if n == nil || marks != 0 && n.marks&marks == 0 {
		return true
	}
	for i := range n.entries {
		if e := &n.entries[i]; (marks == 0 || e.marks&marks != 0) && !visit(e) {
			return false
		}
	}
	if n.children != nil {
		for _, child := range n.children {
			if !walk(child, marks, visit) {
				return false
			}
		}
	}
	return true
}

// ChangesSince yields the old and the new value of each key that has another value than in an older map.
func ChangesSince[K, V comparable](m Map[K, V], old Map[K, V]) iter.Seq2[V, V] {
	return func(yield func(was, is V) bool) {
		comparison[K, V]{old, m, yield}.compare(old.root, m.root)
	}
}

type comparison[K, V comparable] struct {
	old, next Map[K, V]
	yield     func(was, is V) bool
}

// compare visits two nodes at the same position. It returns false once yield has.
func (c comparison[K, V]) compare(old, next *node[K, V]) bool {
	if old == next {
		return true
	}
	if old != nil && next != nil && old.children != nil && next.children != nil {
		for i := range fanout {
			if !c.compare(old.children[i], next.children[i]) {
				return false
			}
		}
		return true
	}
	var none V
	changed := func(e *entry[K, V]) bool {
		is := Get(c.next, e.key)
		return is == e.value || c.yield(e.value, is)
	}
	added := func(e *entry[K, V]) bool { return Get(c.old, e.key) != none || c.yield(none, e.value) }
	return walk(old, 0, changed) && walk(next, 0, added)
}

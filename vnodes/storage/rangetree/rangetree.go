// Package rangetree keeps the range tombstones of a partition in an immutable tree, and chooses those that a page
// shows. Start reading at Tree, then Clipper.
package rangetree

import (
	"bytes"
	"math/rand/v2"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// leafOverhead is the memory of a leaf and its node, beside the encoded tombstones.
const leafOverhead = 256

// LeafRanges is the most range tombstones in one leaf. A seek decodes one leaf.
var LeafRanges = sizes.Vary("rangetree.LeafRanges", 32, 1)

// Tree holds the range tombstones of one partition, normalised as in row.Header. It is an immutable treap: a
// change copies the nodes on its path, so readers need no lock. nil is the empty tree.
//
// Each node has the totals of its subtree, which google/btree cannot keep. The hash of all tombstones between two keys
// therefore costs two seeks, and does not depend on the tree's shape.
type Tree struct {
	left, right *Tree
	leaf        *Leaf
	rangeTotals
}

// Leaf is a run of neighbouring tombstones. They stay encoded, so the garbage collector has few pointers to trace.
type Leaf struct {
	encoded  []byte         // a header with only these tombstones
	Span     storeapi.Slice // from the first one's start to the last one's end
	priority uint32
	rangeTotals
}

// rangeTotals describes some range tombstones.
type rangeTotals struct {
	oldest, newest int64
	sum            uint64 // of their hashes
	count, memory  int
}

func totalsOf(r row.RangeDeletion) rangeTotals {
	return rangeTotals{oldest: r.Timestamp, newest: r.Timestamp, sum: hashRange(r), count: 1}
}

func (t *rangeTotals) add(o *rangeTotals) {
	t.oldest, t.newest = min(t.oldest, o.oldest), max(t.newest, o.newest)
	t.sum += o.sum
	t.count += o.count
	t.memory += o.memory
}

// New copies normalised tombstones into a tree.
func New(ranges []row.RangeDeletion) *Tree {
	switch n := len(ranges); {
	case n == 0:
		return nil
	case n > LeafRanges:
		return New(ranges[:n/2]).join(New(ranges[n/2:]))
	}
	header := row.Header{Deletion: row.NoDeletion, Ranges: ranges}
	leaf := &Leaf{
		encoded:  bytes.Clone(header.Append(nil)),
		Span:     storeapi.Slice{Start: bytes.Clone(ranges[0].Start), End: bytes.Clone(ranges[len(ranges)-1].End)},
		priority: rand.Uint32(),
	}
	leaf.oldest, leaf.newest = row.Never, row.NoDeletion
	leaf.memory = leafOverhead + len(leaf.encoded) + len(leaf.Span.Start) + len(leaf.Span.End)
	for _, r := range ranges {
		totals := totalsOf(r)
		leaf.add(&totals)
	}
	return leaf.between(nil, nil)
}

// Newest returns the highest timestamp in a tree that is not empty.
func (t *Tree) Newest() int64 { return t.newest }

// Memory returns the bytes that a tree takes, which must not be empty.
func (t *Tree) Memory() int {
	return t.memory
}

// between returns a node with the leaf and two subtrees.
func (l *Leaf) between(left, right *Tree) *Tree {
	t := &Tree{left: left, right: right, leaf: l, rangeTotals: l.rangeTotals}
	if left != nil {
		t.add(&left.rangeTotals)
	}
	if right != nil {
		t.add(&right.rangeTotals)
	}
	return t
}

// Decode returns the leaf's tombstones, and adds them to cost.
func (l *Leaf) Decode(cost *Cost) []row.RangeDeletion {
	header, _ := row.DecodeHeader(l.encoded) // New encoded it
	cost.Add(len(header.Ranges), len(l.encoded))
	return header.Ranges
}

// join returns a tree with the leaves of t, followed by those of after.
func (t *Tree) join(after *Tree) *Tree {
	switch {
	case t == nil:
		return after
	case after == nil:
		return t
	case t.leaf.priority > after.leaf.priority:
		return t.leaf.between(t.left, t.right.join(after))
	}
	return after.leaf.between(t.join(after.left), after.right)
}

// split divides the tree before the first leaf for which isBefore is false. It must be false for all later leaves too.
func (t *Tree) split(isBefore func(*Leaf) bool) (before, after *Tree) {
	if t == nil {
		return nil, nil
	}
	if isBefore(t.leaf) {
		before, after = t.right.split(isBefore)
		return t.leaf.between(t.left, before), after
	}
	before, after = t.left.split(isBefore)
	return before, t.leaf.between(after, t.right)
}

// Seek returns the last leaf that starts at or before a key, or else the first leaf. The empty tree returns nil.
func (t *Tree) Seek(key []byte) (found *Leaf) {
	for t != nil {
		switch {
		case bytes.Compare(t.leaf.Span.Start, key) <= 0:
			found, t = t.leaf, t.right
		case found == nil && t.left == nil:
			return t.leaf
		default:
			t = t.left
		}
	}
	return found
}

// With returns the tree with one more tombstone. It rewrites the leaves that the tombstone overlaps or touches, and at
// least the nearest leaf, so that leaves fill up.
func (t *Tree) With(r row.RangeDeletion, cost *Cost) *Tree {
	nearest := t.Seek(r.Start)
	before, rest := t.split(func(l *Leaf) bool {
		return l != nearest && l.Span.End != nil && bytes.Compare(l.Span.End, r.Start) < 0
	})
	changed, after := rest.split(func(l *Leaf) bool {
		return l == nearest || r.End == nil || bytes.Compare(l.Span.Start, r.End) <= 0
	})
	var old []row.RangeDeletion
	w := rangeWalk{
		inner: storeapi.Slice{Start: r.Start, End: r.End},
		skip:  func(inside *rangeTotals) bool { return inside.newest <= r.Timestamp }, // r replaces them all
		visit: func(l *Leaf) { old = append(old, l.Decode(cost)...) },
	}
	w.descend(changed, storeapi.Slice{})
	return before.join(New(row.MergeRanges(old, []row.RangeDeletion{r}))).join(after)
}

// rangeWalk visits the leaves that overlap the slice over. Subtrees and leaves that are wholly within inner are first
// offered to skip, and are not visited if it returns true.
type rangeWalk struct {
	over, inner storeapi.Slice
	reverse     bool
	skip        func(*rangeTotals) bool
	visit       func(*Leaf)
}

// descend walks a subtree whose tombstones are all within bounds.
func (w *rangeWalk) descend(t *Tree, bounds storeapi.Slice) {
	if t == nil || w.passes(bounds, &t.rangeTotals) {
		return
	}
	first, firstBounds := t.left, storeapi.Slice{Start: bounds.Start, End: t.leaf.Span.Start}
	last, lastBounds := t.right, storeapi.Slice{Start: t.leaf.Span.End, End: bounds.End}
	if w.reverse {
		first, firstBounds, last, lastBounds = last, lastBounds, first, firstBounds
	}
	w.descend(first, firstBounds)
	if !w.passes(t.leaf.Span, &t.leaf.rangeTotals) {
		w.visit(t.leaf)
	}
	w.descend(last, lastBounds)
}

// passes reports whether the walk need not look at some tombstones within bounds.
func (w *rangeWalk) passes(bounds storeapi.Slice, totals *rangeTotals) bool {
	return w.over.Intersect(bounds).IsEmpty() || w.inner.Contains(bounds) && w.skip(totals)
}

// Cost is what a read has decoded of partition headers.
type Cost struct{ Ranges, Bytes int }

// Add counts some decoded tombstones, and their bytes.
func (c *Cost) Add(ranges, bytes int) { c.Ranges, c.Bytes = c.Ranges+ranges, c.Bytes+bytes }

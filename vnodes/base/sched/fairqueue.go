package sched

import (
	"container/heap"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/workers"
)

// path is a place in the tree of a fairQueue, from the top down.
type path [4]struct {
	key    uint64
	weight float64
}

// clientDepth is the first step of a path that tells the clients of one owner apart.
const clientDepth = 2

// fairQueue is hierarchical start-time fair queueing. Each branch has a virtual time, which is the cost charged to it
// divided by its weight. Of the branches that have waiters, the one with the earliest time is served. It has no clock.
//
// Invariants:
//  1. A branch is in its parent's heap exactly while a waiter is below it.
//  2. A branch that was idle begins at most one credit behind its parent's clock, so idle time is not saved up.
type fairQueue struct{ root branch }

type branch struct {
	time    float64
	index   int  // in the parent's heap
	waiting int  // in all leaves below
	used    bool // since the last sweep

	clock    float64 // the latest time at which a child was served
	children map[uint64]*branch
	ready    branchHeap
	items    waiters // of a leaf
}

// waiters is a workers.Queue, whose methods every package that can reach a Scheduler would otherwise compile again.
type waiters interface {
	Push(any)
	First() *any
	Take() (any, bool)
}

func (b *branch) child(key uint64) *branch {
	c := b.children[key]
	if c == nil {
		if b.children == nil {
			b.children = map[uint64]*branch{}
		}
		c = &branch{time: b.clock} // without credit, which a client could renew by reconnecting
		b.children[key] = c
	}
	c.used = true
	return c
}

func (q *fairQueue) len() int { return q.root.waiting }

// push adds a waiter. credit is how much service an owner may make up for after a moment without waiters.
func (q *fairQueue) push(p *path, item any, credit time.Duration) {
	b := &q.root
	b.waiting++
	for depth, step := range p {
		if depth == clientDepth {
			credit = 0 // the credit of a thousand connections would keep a new one waiting
		}
		c := b.child(step.key)
		if c.waiting++; c.waiting == 1 {
			c.time = max(c.time, b.clock-float64(credit)/step.weight)
			heap.Push(&b.ready, c)
		}
		b = c
	}
	if b.items == nil {
		b.items = new(workers.Queue[any])
	}
	b.items.Push(item)
}

// first returns the waiter that pop would remove. REQUIRES: the queue is not empty.
func (q *fairQueue) first() any {
	b := &q.root
	for len(b.ready) > 0 {
		b = b.ready[0]
	}
	return *b.items.First()
}

// pop removes the first waiter. The caller then charges for it.
func (q *fairQueue) pop() {
	b := &q.root
	b.waiting--
	for len(b.ready) > 0 {
		c := b.ready[0]
		b.clock = max(b.clock, c.time)
		if c.waiting--; c.waiting == 0 {
			heap.Pop(&b.ready)
		}
		b = c
	}
	b.items.Take()
}

// charge accounts for service. A negative cost is a refund.
func (q *fairQueue) charge(p *path, cost time.Duration) {
	b := &q.root
	for _, step := range p {
		c := b.child(step.key)
		if c.time += float64(cost) / step.weight; c.waiting > 0 {
			heap.Fix(&b.ready, c.index)
		}
		b = c
	}
}

// sweep forgets the branches that were idle since the last sweep. It also restarts the clocks, which keeps them precise.
func (b *branch) sweep() {
	for key, c := range b.children {
		if !c.used && c.waiting == 0 {
			delete(b.children, key)
			continue
		}
		c.used = false
		c.time -= b.clock
		c.sweep()
	}
	b.clock = 0
}

// branchHeap implements heap.Interface, with the earliest virtual time first.
type branchHeap []*branch

func (h branchHeap) Len() int           { return len(h) }
func (h branchHeap) Less(i, j int) bool { return h[i].time < h[j].time }

func (h branchHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *branchHeap) Push(x any) {
	b := x.(*branch)
	b.index = len(*h)
	*h = append(*h, b)
}

func (h *branchHeap) Pop() any {
	last := len(*h) - 1
	b := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return b
}

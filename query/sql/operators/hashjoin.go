package operators

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/fault"
)

// matching says which rows of two sides belong together.
type matching struct {
	probe, build        []*Expr // keys that have to be equal
	strict              int     // in so many of the first keys NULL equals nothing
	rest                []*Expr // other conditions
	allProbed, allBuilt bool    // rows without a partner are given too, with their own columns only
}

// match sorts the conditions that two sides can decide.
func match(on []*Expr, probe, build Set) (m matching) {
	both := probe.Or(build)
	for _, e := range on {
		if !e.columns.In(both) {
			continue
		}
		if e.Op == "=" || e.Op == OpSame {
			a, b := e.Args[0], e.Args[1]
			if !a.columns.In(probe) {
				a, b = b, a
			}
			if a.columns != nil && b.columns != nil && a.columns.In(probe) && b.columns.In(build) && !e.volatile && fault.HashJoin.Take() {
				m.probe, m.build = slices.Insert(m.probe, m.strict, a), slices.Insert(m.build, m.strict, b)
				m.strict += int(truth(e.Op == "="))
				continue
			}
		}
		m.rest = append(m.rest, e)
	}
	return m
}

// hashJoin joins a stream with a table.
type hashJoin struct {
	account
	matching
	table *buffer
	need  Set
	level int // of partitions within partitions

	*hashTable        // nil until it is built
	matched    []bool // of each row, with allBuilt
	tried      int64  // pairs
}

// hashTable finds rows by their keys. Immutable.
type hashTable struct {
	by          []*Expr
	keys        index
	first, size []int32 // of each key: its first row, and how many it has
	next        []int32 // of each row: the next of its key, or -1
}

func (x *Run) hash(rows *Batch, m matching, a *account) *hashTable {
	defer x.scratch.ReleaseTo(x.scratch.Used())
	h, keys := &hashTable{by: m.build}, x.evalAll(m.build, rows)
	numbers := make([]int32, 0, rows.N)
	x.inSteps(&Batch{rows.N, keys}, func(b *Batch) bool {
		more, _ := h.keys.add(b.Cols, b.N, a)
		numbers = append(numbers, more...)
		return true
	})
	a.grow(8*h.keys.len() + 5*rows.N)
	h.first, h.size, h.next = slices.Repeat([]int32{-1}, h.keys.len()), make([]int32, h.keys.len()), make([]int32, rows.N)
	for r, k := range slices.Backward(numbers) {
		if !anyNull(keys[:m.strict], r) {
			h.next[r], h.first[k] = h.first[k], int32(r)
			h.size[k]++
		}
	}
	return h
}

// maxLevels bounds partitions within partitions: what is too large after that is one key, and no hash splits it.
const maxLevels = 4

// fits reports whether the table is to be joined in memory.
func (h *hashJoin) fits() bool {
	x, more := h.x, int64(h.table.size)-h.table.held+int64(h.table.n)*int64(indexEntry+13+9*len(h.build))
	return h.hashTable != nil || h.table.shared != nil || x.Pool.Disk == 0 || h.level == maxLevels || len(h.build) == 0 || more <= (x.Pool.Query-x.inUse())/4
}

func (h *hashJoin) buildTable() {
	switch {
	case h.hashTable != nil:
	case h.table.shared != nil:
		h.hashTable = h.table.shared.hashedFor(h.x, h.matching)
	default:
		h.hashTable = h.x.hash(h.table.load(), h.matching, &h.account)
	}
	if h.allBuilt {
		h.matched = make([]bool, h.table.n)
	}
}

// growth estimates how many partners a row of the stream has.
func (h *hashJoin) growth(sample *Batch) float64 {
	if !h.fits() {
		return 1.5 // after the joins that add no rows
	}
	h.buildTable()
	partners := float64(h.table.n) / float64(h.keys.len())
	for _, k := range h.keys.find(h.x.evalAll(h.probe, sample), sample.N) {
		if k >= 0 {
			partners += float64(h.size[k])
		}
	}
	return partners / float64(sample.N+1)
}

// join reports whether more rows are wanted.
func (h *hashJoin) join(stream Rows, yield func(*Batch) bool) bool {
	defer h.table.drop()
	defer h.free()
	if !h.fits() {
		return h.inPartitions(stream, yield)
	}
	h.buildTable()
	for b := range stream {
		if !h.pairs(b, yield) {
			return false
		}
	}
	return !h.allBuilt || h.unmatched(&h.table.memory, h.matched, yield)
}

// inPartitions spills both sides by the hash of their keys, and joins each pair of partitions with the smaller as the table.
func (h *hashJoin) inPartitions(stream Rows, yield func(*Batch) bool) bool {
	x := h.x
	tables, streams := x.newPartitions(), x.newPartitions()
	for b := range h.table.rows {
		tables.add(b, x.evalAll(h.build, b), h.level)
	}
	h.table.drop()
	for b := range stream {
		streams.add(b, x.evalAll(h.probe, b), h.level)
	}
	for i, from := range streams {
		part := &hashJoin{account: account{x: x}, matching: h.matching, table: tables[i], need: h.need, level: h.level + 1}
		if from.size < part.table.size {
			part.table, from = from, part.table
			part.probe, part.build, part.allProbed, part.allBuilt = h.build, h.probe, h.allBuilt, h.allProbed
		}
		if !part.join(from.rows, yield) {
			return false
		}
	}
	return true
}

// pairs joins one batch.
func (h *hashJoin) pairs(b *Batch, yield func(*Batch) bool) bool {
	defer h.x.scratch.ReleaseTo(h.x.scratch.Used())
	left, right, matched := make([]int32, 0, b.N), make([]int32, 0, b.N), make([]bool, b.N)
	step := h.x.step()
	both := func(need Set) *Batch {
		h.x.chargeSlots(need.Len(), len(left))
		return b.only(need).pick(left).beside(h.table.memory.only(need).pick(right))
	}
	flush := func() bool {
		defer h.x.scratch.ReleaseTo(h.x.scratch.Used())
		h.x.alive()
		if h.x.pairs += len(left); h.x.MaxPairs > 0 && h.x.pairs > h.x.MaxPairs {
			Fail(ErrPairs)
		}
		if h.tried += int64(len(left)); len(h.build) == 0 && h.x.Pool.CrossPairs > 0 && h.tried > h.x.Pool.CrossPairs {
			Failf("a join without an equality condition has compared more than %d pairs of rows; add one (ON a.x = b.x), "+
				"or filter the tables first", h.x.Pool.CrossPairs)
		}
		if len(h.rest) > 0 {
			rows := h.x.passing(h.rest, both(ColumnsOf(h.rest...)))
			for i, r := range rows {
				left[i], right[i] = left[r], right[r]
			}
			left, right = left[:len(rows)], right[:len(rows)]
		}
		for i := range left {
			if matched[left[i]] = true; h.allBuilt {
				h.matched[right[i]] = true
			}
		}
		more := len(left) == 0 || yield(both(h.need))
		left, right = left[:0], right[:0]
		return more
	}
	for i, k := range h.keys.find(h.x.evalAll(h.probe, b), b.N) {
		if k < 0 {
			continue
		}
		for r := h.first[k]; r >= 0; r = h.next[r] {
			if left, right = append(left, int32(i)), append(right, r); len(left) == step && !flush() {
				return false
			}
		}
	}
	return flush() && (!h.allProbed || h.unmatched(b, matched, yield))
}

func (h *hashJoin) unmatched(b *Batch, matched []bool, yield func(*Batch) bool) bool {
	for rows := range slices.Chunk(slices.DeleteFunc(upTo(b.N), func(i int32) bool { return matched[i] }), BatchRows) {
		if !yield(b.only(h.need).pick(rows)) {
			return false
		}
	}
	return true
}

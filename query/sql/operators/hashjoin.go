package operators

import (
	"slices"
	"sync/atomic"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// matching says which rows of two sides belong together.
type matching struct {
	probe, build        []*eval.Expr // keys that have to be equal
	strict              int          // in so many of the first keys NULL equals nothing
	rest                []*eval.Expr // other conditions
	allProbed, allBuilt bool         // rows without a partner are given too, with their own columns only
	kind                JoinKind     // with Semi or Anti, allProbed or allBuilt says whose rows are given
}

// match sorts the conditions that two sides can decide.
func match(on []*eval.Expr, probe, build eval.Set) (m matching) {
	both := probe.Or(build)
	for _, e := range on {
		if !e.Columns().In(both) {
			continue
		}
		if e.Op == "=" || e.Op == eval.OpSame {
			a, b := e.Args[0], e.Args[1]
			if !a.Columns().In(probe) {
				a, b = b, a
			}
			if a.Columns() != nil && b.Columns() != nil && a.Columns().In(probe) && b.Columns().In(build) &&
				!e.Volatile() && fault.HashJoin.Take() {
				m.probe, m.build = slices.Insert(m.probe, m.strict, a), slices.Insert(m.build, m.strict, b)
				m.strict += int(eval.Truth(e.Op == "="))
				continue
			}
		}
		m.rest = append(m.rest, e)
	}
	return m
}

// hashJoin joins a stream with a table.
type hashJoin struct {
	eval.Account
	matching
	table *buffer
	need  eval.Set
	level int // of partitions within partitions

	*hashTable              // nil until it is built
	matched    []bool       // of each row, with allBuilt
	tried      atomic.Int64 // pairs
}

// maxLevels bounds partitions within partitions: what is too large after that is one key, and no hash splits it.
const maxLevels = 4

// maxTableBytes is the size beyond which a join is partitioned on disk, however much memory its query may use.
var maxTableBytes = sizes.Vary[int64]("operators.maxTableBytes", 1<<40, 256)

// fits reports whether the table is to be joined in memory.
func (h *hashJoin) fits() bool {
	x, more := h.Run, int64(h.table.size)-h.table.Held+int64(h.table.n)*int64(tableRowBytes+9*len(h.build))
	return h.hashTable != nil || h.table.shared != nil || x.Pool.Disk == 0 || h.level == maxLevels || len(h.build) == 0 ||
		more <= min((x.Pool.Query-x.InUse())/4, maxTableBytes)
}

func (h *hashJoin) buildTable() {
	switch {
	case h.hashTable != nil:
	case h.table.shared != nil:
		h.hashTable = h.table.shared.hashedFor(h.Run, h.matching)
	default:
		h.hashTable = hashRows(h.Run, h.table.load(), h.matching, &h.Account)
	}
	if h.allBuilt {
		h.matched = make([]bool, h.table.n)
	}
}

// growth estimates how many partners a row of the stream has.
func (h *hashJoin) growth(sample *eval.Batch) float64 {
	if !h.fits() {
		return 1.5 // after the joins that add no rows
	}
	h.buildTable()
	partners := float64(h.table.n) / float64(max(1, h.distinct))
	for _, first := range h.find(h.Run.EvalAll(h.probe, sample), sample.N) {
		partners += float64(h.partners(first))
	}
	return partners / float64(sample.N+1)
}

// join reports whether more rows are wanted.
func (h *hashJoin) join(stream eval.Rows, yield func(*eval.Batch) bool) bool {
	defer h.table.drop()
	defer h.Free()
	if !h.fits() {
		return h.inPartitions(stream, yield)
	}
	h.buildTable()
	if !h.allBuilt { // then probing writes to nothing that is shared
		return h.Run.Map(stream, func(w *eval.Run, b *eval.Batch, emit func(*eval.Batch) bool) { h.pairs(w, b, emit) }, yield)
	}
	for b := range stream {
		if !h.pairs(h.Run, b, yield) {
			return false
		}
	}
	return h.alone(&h.table.memory, h.matched, yield)
}

// inPartitions spills both sides by the hash of their keys, and joins each pair of partitions with the smaller as the table.
func (h *hashJoin) inPartitions(stream eval.Rows, yield func(*eval.Batch) bool) bool {
	x := h.Run
	built, streams := newPartitions(x), newPartitions(x)
	for b := range h.table.rows {
		h.spill(built, b, h.build, h.allBuilt)
	}
	h.table.drop()
	tables := built.finish()
	for b := range stream {
		h.spill(streams, b, h.probe, h.allProbed)
	}
	for i, from := range streams.finish() {
		part := &hashJoin{Account: eval.Account{Run: x}, matching: h.matching, table: tables[i], need: h.need, level: h.level + 1}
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

// spill adds a batch to its side's partitions. The right side of a semi or anti join needs each key only once, so that
// one with very many rows still fits into memory.
func (h *hashJoin) spill(to *partitions, b *eval.Batch, by []*eval.Expr, given bool) {
	if h.kind != Outer && !given {
		var seen index
		a := eval.Account{Run: h.Run}
		_, fresh := seen.add(h.Run.EvalAll(by, b), b.N, &a)
		a.Free()
		b = b.Pick(fresh)
	}
	to.add(b, h.Run.EvalAll(by, b), h.level)
}

// probing is a batch that is being joined. left and right are pairs of its rows and the table's.
type probing struct {
	*hashJoin
	x           *eval.Run
	b           *eval.Batch
	left, right []int32
	paired      []bool // of each row, with allProbed
}

// pairs joins one batch.
func (h *hashJoin) pairs(x *eval.Run, b *eval.Batch, yield func(*eval.Batch) bool) bool {
	defer x.ReleaseTo(x.Mark())
	firsts := h.find(x.EvalAll(h.probe, b), b.N)
	p := &probing{hashJoin: h, x: x, b: b}
	if h.allProbed {
		p.paired = make([]bool, b.N)
	}
	switch {
	case h.kind != Outer && len(h.rest) == 0:
		p.mark(firsts)
	case h.next == nil:
		left, n := make([]int32, b.N), 0
		for i, r := range firsts {
			left[n], firsts[n] = int32(i), r-1
			n += int(eval.Truth(r != 0))
		}
		if p.left, p.right = left[:n], firsts[:n]; !p.flush(yield) {
			return false
		}
	case !p.chains(firsts, yield):
		return false
	}
	return !h.allProbed || h.alone(b, p.paired, yield)
}

// mark notes which rows have a partner, without making pairs.
func (p *probing) mark(firsts []int32) {
	for i, r := range firsts {
		if p.allProbed {
			p.paired[i] = r != 0
			continue
		}
		for ; r != 0 && !p.matched[r-1]; r = p.next[r] {
			if p.matched[r-1] = true; p.next == nil {
				break
			}
		}
	}
}

// chains pairs each row with all rows of its key.
func (p *probing) chains(firsts []int32, yield func(*eval.Batch) bool) bool {
	step := p.x.StepRows()
	p.left, p.right = make([]int32, 0, len(firsts)), make([]int32, 0, len(firsts))
	for i, r := range firsts {
		for ; r != 0; r = p.next[r] {
			if p.left, p.right = append(p.left, int32(i)), append(p.right, r-1); len(p.left) == step && !p.flush(yield) {
				return false
			}
		}
	}
	return p.flush(yield)
}

// both gives some columns of the pairs.
func (p *probing) both(need eval.Set) *eval.Batch {
	p.x.ReserveSlots(need.Len(), len(p.left))
	own := p.b.Only(need)
	if p.next != nil || len(p.left) < own.N {
		own = own.Pick(p.left)
	}
	return own.AddColumns(p.table.memory.Only(need).Pick(p.right))
}

// flush gives the pairs that meet the other conditions, and reports whether more are wanted.
func (p *probing) flush(yield func(*eval.Batch) bool) bool {
	x := p.x
	defer x.ReleaseTo(x.Mark())
	x.Checkpoint()
	if stateOf(x).pairs += len(p.left); x.MaxPairs > 0 && stateOf(x).pairs > x.MaxPairs {
		eval.Fail(eval.ErrPairs)
	}
	if most := x.Pool.CrossPairs; len(p.build) == 0 && most > 0 && p.tried.Add(int64(len(p.left))) > most {
		eval.Failf("a join without an equality condition has compared more than %d pairs of rows; add one (ON a.x = b.x), "+
			"or filter the tables first", most)
	}
	if len(p.rest) > 0 {
		rows := x.Passing(p.rest, p.both(eval.ColumnsOf(p.rest...)))
		for i, r := range rows {
			p.left[i], p.right[i] = p.left[r], p.right[r]
		}
		p.left, p.right = p.left[:len(rows)], p.right[:len(rows)]
	}
	for i := 0; p.allProbed && i < len(p.left); i++ {
		p.paired[p.left[i]] = true
	}
	for i := 0; p.allBuilt && i < len(p.right); i++ {
		p.matched[p.right[i]] = true
	}
	more := len(p.left) == 0 || p.kind != Outer || yield(p.both(p.need))
	p.left, p.right = p.left[:0], p.right[:0]
	return more
}

// alone gives rows with their own columns only: those without a partner or, in a semi join, those with one.
func (h *hashJoin) alone(b *eval.Batch, paired []bool, yield func(*eval.Batch) bool) bool {
	wanted := slices.DeleteFunc(eval.UpTo(b.N), func(i int32) bool { return paired[i] != (h.kind == Semi) })
	for rows := range slices.Chunk(wanted, eval.BatchRows) {
		if !yield(b.Only(h.need).PickAscending(rows)) {
			return false
		}
	}
	return true
}

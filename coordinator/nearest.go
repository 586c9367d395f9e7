package coordinator

import (
	"bytes"

	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// A read by ReadSpec.Nearest is answered by each replica with its nearest rows. Replicas differ if one has missed
// writes, but also because each has its own approximate index. As with a read by an index (index_read.go), a row that not all
// found alike is then read by its key, which merges and repairs it.
//
// A replica's row is lost if the merged row has another vector, or none. If no replica lost more rows than it was asked
// for beyond those needed, the result is as good as the replicas' searches: the winning vector of any other row is on some
// replica, which found enough better ones. Otherwise the search is repeated with more rows to spare.

var (
	// maxOpenNearest bounds the reads by key that one search leads to.
	maxOpenNearest = sizes.Vary("coordinator.maxOpenNearest", 2048, 1)
	// maxSpareRows bounds the rows that replicas are asked for beyond those needed.
	maxSpareRows = sizes.Vary("coordinator.maxSpareRows", 2048, 1)
)

// byNearest reports whether replicas answer with their nearest rows.
func (op *readOp) byNearest() bool { return op.spec.Nearest != nil && op.spec.After == nil }

// settleNearest answers with the union of the replicas' rows. REQUIRES: phase is repairing.
func (op *readOp) settleNearest() {
	_, pages := op.answers()
	agreed, open, err := readrepair.Agree(pages, op.spec.Reverse, maxOpenNearest)
	if err != nil {
		op.fail(err)
		return
	}
	if _, whole, err := op.vectorsIn(agreed); err != nil || !whole { // a replica is scanning, or is far behind
		op.compareAll()
		return
	}
	op.readOpen(agreed, open, false, func(merged []byte, err error) {
		var lost int
		whole := true
		if err == nil {
			lost, whole, err = op.mostLost(pages, merged)
		}
		switch {
		case err != nil || whole && lost <= op.r.spareRows:
			op.mu.Lock()
			op.finish(merged, err)
		case !whole || op.r.spareRows == maxSpareRows:
			op.compareAll()
		default:
			again, nearest := *op.r, *op.spec.Nearest
			again.spareRows = min(4*lost, maxSpareRows)
			nearest.Rows += again.spareRows - op.r.spareRows
			again.Spec.Nearest = &nearest
			op.readAgain("Some of the nearest rows were outdated: searching for more", &again)
		}
	})
}

func (op *readOp) compareAll() {
	all := *op.r
	all.Spec.Nearest = nil
	op.readAgain("Replicas differ in their nearest vectors: comparing all rows", &all)
}

func (op *readOp) readAgain(why string, r *ReadRequest) {
	op.handOver(why, func(done func([]byte, error)) { op.c.startRead(op.ctx, r, op.until, op.attempt+1, done) })
}

// mostLost returns the largest number of rows that one replica's page lost in the merge. whole is false if the merged
// page ends early.
func (op *readOp) mostLost(pages [][]byte, merged []byte) (most int, whole bool, err error) {
	final, whole, err := op.vectorsIn(merged)
	if err != nil {
		return 0, false, err
	}
	for _, page := range pages {
		own, _, err := op.vectorsIn(page)
		if err != nil {
			return 0, false, err
		}
		lost := 0
		for key, vector := range own {
			if !bytes.Equal(final[key], vector) {
				lost++
			}
		}
		most = max(most, lost)
	}
	return most, whole, nil
}

type rowKey struct{ partition, clustering string }

// vectorsIn returns the live vectors of a page. whole is false if the page ends early.
func (op *readOp) vectorsIn(page []byte) (vectors map[rowKey][]byte, whole bool, err error) {
	vectors = map[rowKey][]byte{}
	var r row.PageReader
	for r.Reset(page); ; {
		switch event, err := r.Next(); {
		case err != nil:
			return nil, false, err
		case event == row.PageEnd:
			return vectors, r.Stop() == nil, nil
		case event == row.PageRow:
			if cell, ok := r.Row.Find(op.spec.Nearest.Column); ok && cell.LiveAt(op.spec.Now) {
				vectors[rowKey{string(r.Key), string(r.Clustering)}] = cell.Value
			}
		}
	}
}

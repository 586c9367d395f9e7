package blobfiles

import (
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/storage/core"
)

// savedPerByte is about how many bytes of compactions' reads and writes a byte in a blob file saves.
const savedPerByte = 16

// readCredit weighs a table's reads of large rows against its writes. A row in a blob file costs each read a second
// block, and saves each write most of its compactions. Both are counted wherever the rows are now.
// Safe for concurrent use.
type readCredit struct {
	bytes     atomic.Int64 // what reads would cost in blob files, beyond what the flushed writes would save
	returning atomic.Bool  // flushes and compactions write the table's rows to SSTables
}

// NoteReads implements BlobHooks. Now and then it wakes the rewriter.
func (bs *Blobs) NoteReads(t *core.Table, rows int) {
	if bs.selection.eager {
		return
	}
	cost := int64(rows * core.BlockBytes)
	if after := largeOf(t).credit.bytes.Add(cost); after/bs.MemTableSize != (after-cost)/bs.MemTableSize {
		background.Signal(bs.rewriter.look)
	}
}

// settle charges the bytes of a flush, and reports whether reads still prevail. The table's size bounds the credit, so
// a bulk load soon gets blob files again. A concurrent read may go uncounted.
func (c *readCredit) settle(written, tableBytes int64) bool {
	left := max(0, min(c.bytes.Load()-savedPerByte*written, 2*tableBytes))
	if c.bytes.Store(left); left == 0 {
		c.returning.Store(false)
	}
	return left > 0
}

// decideReturn reports whether a table's rows are to leave their blob files. That begins once reads have cost as many
// bytes as the rewrite will, so a wrong guess about the future wastes no more than those reads did.
func (r *blobRewriter) decideReturn(surveyed *blobTable) bool {
	t := r.Table(surveyed.id)
	if t == nil {
		return false
	}
	c := &largeOf(t).credit
	paid := c.bytes.Load()-savedPerByte*largeOf(t).bytes.Load() >= surveyed.live
	returns := (paid || c.returning.Load()) && r.hasRoom(surveyed)
	c.returning.Store(returns)
	return returns
}

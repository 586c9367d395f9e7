package operators

import (
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// fanOut is how many partitions rows are spilled to at a time.
const fanOut = 16

// A partition gathers rows before it writes them, or each level of partitions would cut batches to a sixteenth. It holds
// at most this share of the query's memory, and at most maxGatherBytes.
const gatherShare = 512

var maxGatherBytes = sizes.Vary[int64]("operators.maxGatherBytes", 256<<10, 64)

// partitions are rows on disk, those of equal keys together.
type partitions [fanOut]struct {
	*buffer
	gathered []byte // encoded rows that are not in the file yet
	waiting  int    // how many
}

func newPartitions(x *eval.Run) *partitions {
	var p partitions
	for i := range p {
		p[i].buffer = newBuffer(x)
		p[i].onDisk = true
	}
	return &p
}

// add spreads a batch. Each level of partitions within partitions hashes otherwise.
func (p *partitions) add(b *eval.Batch, keys []*eval.Vector, level int) {
	var rows [fanOut][]int32
	for i, h := range eval.StableHashes(keys, b.N) {
		to := eval.HashInt(int64(eval.HashInt(int64(h)+int64(level)))) % fanOut
		rows[to] = append(rows[to], int32(i))
	}
	for i, list := range rows {
		if len(list) > 0 {
			p.gather(i, b.Pick(list))
		}
	}
}

func (p *partitions) gather(i int, b *eval.Batch) {
	part, size := &p[i], b.Bytes()
	most := int(min(maxGatherBytes, part.Run.Pool.Query/gatherShare))
	if len(part.gathered)+size > most || part.waiting+b.N > eval.BatchRows {
		p.flush(i)
	}
	if size > most {
		part.add(b)
		return
	}
	part.noteColumns(b)
	had := cap(part.gathered)
	part.gathered = b.AppendRows(part.gathered, part.columns)
	part.Grow(cap(part.gathered) - had)
	part.n, part.size, part.waiting = part.n+b.N, part.size+size, part.waiting+b.N
}

func (p *partitions) flush(i int) {
	if part := &p[i]; part.waiting > 0 {
		part.extents = append(part.extents, part.Run.Spill(part.gathered, part.waiting))
		part.gathered, part.waiting = part.gathered[:0], 0
	}
}

// finish writes what is left, and returns the partitions.
func (p *partitions) finish() (all [fanOut]*buffer) {
	for i := range p {
		p.flush(i)
		p[i].checkSpilled()
		p[i].Free()
		all[i], p[i].gathered = p[i].buffer, nil
	}
	return all
}

package operators

import (
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// buffer keeps rows in their order: in memory until that is tight, then all of them in the query's file, as the CQL
// values that Decode reads.
type buffer struct {
	eval.Account
	memory  eval.Batch
	shared  *table // whose rows those in memory are; or nil
	onDisk  bool
	extents []eval.Extent
	columns []int
	types   []*types.Type
	n, size int // rows, and the bytes that they take in memory
}

func newBuffer(x *eval.Run) *buffer { return &buffer{Account: eval.Account{Run: x}} }

// collect keeps all rows.
func collect(x *eval.Run, rows eval.Rows) *buffer {
	f := newBuffer(x)
	for b := range rows {
		f.add(b)
	}
	return f
}

func (f *buffer) add(b *eval.Batch) {
	f.n, f.size = f.n+b.N, f.size+b.Bytes()
	if f.onDisk {
		f.write(b)
		return
	}
	if f.memory.Append(b, &f.Account); f.Tight() {
		f.memory.EachPiece(func(b *eval.Batch) bool { f.write(b); return true })
		f.checkSpilled()
		f.onDisk = true
		f.drop()
	}
}

// checkSpilled fails unless all rows are in the file.
func (f *buffer) checkSpilled() {
	spilled := 0
	for _, e := range f.extents {
		spilled += e.Rows
	}
	if spilled != f.n {
		eval.FailAs("XX000", "internal error: the query spilled %d of %d rows to disk; report this bug", spilled, f.n)
	}
}

// drop forgets the rows in memory.
func (f *buffer) drop() {
	f.memory = eval.Batch{}
	f.Free()
}

// noteColumns takes the columns of the file from the first batch.
func (f *buffer) noteColumns(b *eval.Batch) {
	if f.columns != nil {
		return
	}
	for c, v := range b.Cols {
		if v != nil {
			f.columns, f.types = append(f.columns, c), append(f.types, v.Type)
		}
	}
}

func (f *buffer) write(b *eval.Batch) {
	f.noteColumns(b)
	defer f.Run.ReleaseTo(f.Run.Mark())
	size := b.Bytes()
	f.Run.Reserve(size)
	f.extents = append(f.extents, f.Run.Spill(b.AppendRows(make([]byte, 0, size), f.columns), b.N))
}

func (f *buffer) read(e eval.Extent) *eval.Batch {
	f.Run.Checkpoint()
	mark := f.Run.Mark()
	f.Run.Reserve(2 * e.Bytes)
	defer f.Run.ReleaseTo(mark)
	b := &eval.Batch{N: e.Rows}
	for i, v := range eval.Decode(f.Run.Unspill(e), e.Rows, f.types) {
		b.Put(f.columns[i], v)
	}
	return b
}

// rows gives all, as often as it is called.
func (f *buffer) rows(yield func(*eval.Batch) bool) {
	for _, e := range f.extents {
		if !f.Run.DeliverPart(f.read(e), yield) {
			return
		}
	}
	f.Run.DeliverInSteps(&f.memory, yield)
}

// load brings all rows into memory.
func (f *buffer) load() *eval.Batch {
	for _, e := range f.extents {
		f.memory.Append(f.read(e), &f.Account)
	}
	f.extents, f.onDisk = nil, false
	return &f.memory
}

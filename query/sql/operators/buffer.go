package operators

import (
	"io"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/types"
)

// File is where one query spills.
type File interface {
	io.Writer
	io.ReaderAt
	io.Closer
}

// buffer keeps rows in their order: in memory until that is tight, then all of them in the query's file, as the CQL values that Decode reads.
type buffer struct {
	account
	memory  Batch
	shared  *table // whose rows those in memory are; or nil
	onDisk  bool
	extents []extent
	columns []int
	types   []*types.Type
	n, size int // rows, and the bytes that they take in memory
}

// extent is a batch in the file.
type extent struct {
	at          int64
	bytes, rows int
	sum         uint64
}

func (x *Run) newBuffer() *buffer { return &buffer{account: account{x: x}} }

// collect keeps all rows.
func (x *Run) collect(rows Rows) *buffer {
	f := x.newBuffer()
	for b := range rows {
		f.add(b)
	}
	return f
}

func (f *buffer) add(b *Batch) {
	f.n, f.size = f.n+b.N, f.size+b.Bytes()
	if f.onDisk {
		f.write(b)
		return
	}
	if f.memory.keep(b, &f.account); f.tight() {
		f.memory.pieces(func(b *Batch) bool { f.write(b); return true })
		f.onDisk = true
		f.drop()
	}
}

// drop forgets the rows in memory.
func (f *buffer) drop() {
	f.memory = Batch{}
	f.free()
}

// noteColumns takes the columns of the file from the first batch.
func (f *buffer) noteColumns(b *Batch) {
	if f.columns != nil {
		return
	}
	for c, v := range b.Cols {
		if v != nil {
			f.columns, f.types = append(f.columns, c), append(f.types, v.Type)
		}
	}
}

func (f *buffer) write(b *Batch) {
	f.noteColumns(b)
	defer f.x.scratch.ReleaseTo(f.x.scratch.Used())
	size := b.Bytes()
	f.x.charge(size)
	f.extents = append(f.extents, f.x.spill(b.AppendRows(make([]byte, 0, size), f.columns), b.N))
}

// spill appends encoded rows to the run's file.
func (x *Run) spill(data []byte, rows int) extent {
	x.alive()
	e := extent{x.spilled, len(data), rows, xxhash.Sum64(data)}
	x.spilled += int64(len(data))
	if x.Pool.spilled.Add(int64(len(data))) > x.Pool.Disk {
		Failf("%w: the queries on this node may spill at most %d MiB in total (sql_spill_size)", ErrSpill, x.Pool.Disk>>20)
	}
	var err error
	if x.file == nil {
		x.file, err = x.Pool.Create()
	}
	if err == nil {
		_, err = x.file.Write(data)
	}
	if err != nil {
		Failf("%w: %w", ErrSpill, err)
	}
	return e
}

// unspill reads what spill has written.
func (x *Run) unspill(e extent) []byte {
	data := make([]byte, e.bytes)
	if n, err := x.file.ReadAt(data, e.at); n < len(data) {
		Failf("%w: %w", ErrSpill, err)
	}
	if xxhash.Sum64(data) != e.sum {
		Failf("%w: the spill file failed its checksum", ErrSpill)
	}
	return data
}

func (f *buffer) read(e extent) *Batch {
	f.x.alive()
	mark := f.x.scratch.Used()
	f.x.charge(2 * e.bytes)
	defer f.x.scratch.ReleaseTo(mark)
	b := &Batch{N: e.rows}
	for i, v := range Decode(f.x.unspill(e), e.rows, f.types) {
		b.Put(f.columns[i], v)
	}
	return b
}

// rows gives all, as often as it is called.
func (f *buffer) rows(yield func(*Batch) bool) {
	for _, e := range f.extents {
		if !f.x.handOnPart(f.read(e), yield) {
			return
		}
	}
	f.x.inSteps(&f.memory, yield)
}

// load brings all rows into memory.
func (f *buffer) load() *Batch {
	for _, e := range f.extents {
		f.memory.keep(f.read(e), &f.account)
	}
	f.extents, f.onDisk = nil, false
	return &f.memory
}

package eval

import (
	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/base/sorter"
)

// File is where one query spills.
type File = sorter.File

// Extent is a batch in the file.
type Extent struct {
	at          int64
	Bytes, Rows int
	sum         uint64
}

// Spill appends encoded rows to the run's file.
func (x *Run) Spill(data []byte, rows int) Extent {
	x.Checkpoint()
	e := Extent{x.spilled, len(data), rows, xxhash.Sum64(data)}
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

// Unspill reads what spill has written.
func (x *Run) Unspill(e Extent) []byte {
	data := make([]byte, e.Bytes)
	if n, err := x.file.ReadAt(data, e.at); n < len(data) {
		Failf("%w: %w", ErrSpill, err)
	}
	if xxhash.Sum64(data) != e.sum {
		Failf("%w: the spill file failed its checksum", ErrSpill)
	}
	return data
}

// Spilled is how many bytes the run and its closed forks have written to disk.
func (x *Run) Spilled() int64 { return x.spilled + x.forksSpilled }

// CreateOptional creates a file that only saves time. It counts as spilled, and refuses a write once half of the disk
// space for spilling is taken, so that it does not fail a query.
func (p *Pool) CreateOptional() (File, error) {
	if p.Create == nil || p.Disk == 0 {
		return nil, ErrSpill
	}
	f, err := p.Create()
	if err != nil {
		return nil, err
	}
	return &optionalFile{File: f, pool: p}, nil
}

type optionalFile struct {
	File
	pool *Pool
	size int64
}

func (f *optionalFile) Write(b []byte) (int, error) {
	if f.size += int64(len(b)); f.pool.spilled.Add(int64(len(b))) > f.pool.Disk/2 {
		return 0, ErrSpill
	}
	return f.File.Write(b)
}

func (f *optionalFile) Close() error {
	f.pool.spilled.Add(-f.size)
	return f.File.Close()
}

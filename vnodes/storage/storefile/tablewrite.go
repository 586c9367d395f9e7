package storefile

import (
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
)

// TableWriteBytes is how much of an SSTable is written with one system call.
const TableWriteBytes = 256 << 10

var tableBuffers = sync.Pool{New: func() any { return new([TableWriteBytes]byte) }}

// tableFile collects the writes to a new SSTable. Pebble writes each block by itself, and the kernel takes large aligned
// pieces at a fraction of that cost. An error may be reported by a later call, at the latest by the sync that Pebble
// makes before it uses the file. Not safe for concurrent use.
type tableFile struct {
	vfs.File
	buf  *[TableWriteBytes]byte // nil while nothing waits
	used int
	err  error // the first failure; the file has a gap from there on
}

// BufferTable returns a file that writes a new SSTable in large pieces.
func BufferTable(f vfs.File) vfs.File { return &tableFile{File: f} }

// Write implements vfs.File.
func (f *tableFile) Write(p []byte) (n int, err error) {
	for n < len(p) && f.err == nil {
		if f.buf == nil {
			f.buf = tableBuffers.Get().(*[TableWriteBytes]byte)
		}
		copied := copy(f.buf[f.used:], p[n:])
		f.used += copied
		n += copied
		if f.used == TableWriteBytes {
			f.flush()
		}
	}
	return n, f.err
}

// flush writes what waits.
func (f *tableFile) flush() {
	if f.buf == nil {
		return
	}
	_, f.err = f.File.Write(f.buf[:f.used])
	buffers.Spoil(f.buf[:f.used:f.used])
	tableBuffers.Put(f.buf)
	f.buf, f.used = nil, 0
}

// Sync implements vfs.File.
func (f *tableFile) Sync() error {
	if f.flush(); f.err != nil {
		return f.err
	}
	return f.File.Sync()
}

// SyncData implements vfs.File.
func (f *tableFile) SyncData() error {
	if f.flush(); f.err != nil {
		return f.err
	}
	return f.File.SyncData()
}

// SyncTo implements vfs.File. It starts the write-back of what the kernel has, and promises nothing about the rest.
func (f *tableFile) SyncTo(length int64) (fullSync bool, err error) {
	_, err = f.File.SyncTo(length)
	return false, err
}

// Close implements vfs.File.
func (f *tableFile) Close() error {
	f.flush()
	if err := f.File.Close(); f.err == nil {
		return err
	}
	return f.err
}

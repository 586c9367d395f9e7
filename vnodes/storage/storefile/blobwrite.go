package storefile

import (
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// BlobFailures reports a failed write of a blob file, as on a full disk, through its SSTable. Pebble 2.1.7 panics if the
// last write of a blob file fails, and never deletes the file if an earlier one does.
//
// Pebble creates an SSTable before its blob file, and closes it afterwards. So every SSTable that was open during a
// failure fails to close. Pebble then deletes both files, and tries the flush or compaction again.
type BlobFailures struct {
	last atomic.Pointer[error]
}

// Watch wraps a new SSTable or blob file.
func (b *BlobFailures) Watch(name string, f vfs.File) vfs.File {
	if strings.HasSuffix(name, BlobSuffix) {
		return &silentBlob{File: f, failures: b}
	}
	return &reportingTable{File: f, failures: b, before: b.last.Load()}
}

// silentBlob is a blob file that keeps its errors from Pebble. guardFile does so for syncs.
type silentBlob struct {
	vfs.File
	failures *BlobFailures
	err      error
}

// Write implements vfs.File.
func (f *silentBlob) Write(p []byte) (int, error) {
	if f.err == nil {
		_, f.err = f.File.Write(p)
	}
	return len(p), nil
}

// Close implements vfs.File.
func (f *silentBlob) Close() error {
	if err := f.File.Close(); f.err == nil {
		f.err = err
	}
	if f.err != nil {
		f.failures.last.Store(&f.err)
	}
	return nil
}

// reportingTable is an SSTable that fails if a blob file has failed since its creation.
type reportingTable struct {
	vfs.File
	failures *BlobFailures
	before   *error
}

// Close implements vfs.File.
func (f *reportingTable) Close() error {
	err := f.File.Close()
	if last := f.failures.last.Load(); last != f.before {
		return *last
	}
	return err
}

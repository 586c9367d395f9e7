package tablespace

import (
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// openFile is an SSTable that is open for reading. It follows a move: Pebble keeps its files open for as long as they
// exist, and the old disk would not get its space back.
type openFile struct {
	vfs.File // guarded by mu; it refuses the calls that write, and those are not wrapped
	fs       *FS
	name     string
	options  []vfs.OpenOption
	offset   int64 // of Read

	mu sync.RWMutex
}

// Open implements vfs.FS.
func (f *FS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if !isSSTable(name) {
		return f.FS.Open(name, options...)
	}
	f.moving.RLock()
	defer f.moving.RUnlock()
	_, path, err := f.find(name)
	if err != nil {
		return nil, err
	}
	file, err := f.FS.Open(path, options...)
	if err != nil {
		return nil, err
	}
	o := &openFile{File: file, fs: f, name: name, options: options}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.open[name] = append(f.open[name], o)
	return o, nil
}

// reopen points the readers of an SSTable to its new place. One that fails keeps reading the old file.
func (f *FS) reopen(name, path string) (err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, o := range f.open[name] {
		file, failed := f.FS.Open(path, o.options...)
		if failed == nil {
			o.mu.Lock()
			file, o.File = o.File, file
			o.mu.Unlock()
			failed = file.Close()
		}
		err = errors.Join(err, failed)
	}
	return err
}

// Close implements vfs.File.
func (o *openFile) Close() error {
	f := o.fs
	f.mu.Lock()
	if f.open[o.name] = slices.DeleteFunc(f.open[o.name], func(other *openFile) bool { return other == o }); len(f.open[o.name]) == 0 {
		delete(f.open, o.name)
	}
	f.mu.Unlock()
	return o.File.Close()
}

// ReadAt implements vfs.File.
func (o *openFile) ReadAt(p []byte, offset int64) (int, error) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.File.ReadAt(p, offset)
}

// Read implements vfs.File.
func (o *openFile) Read(p []byte) (int, error) {
	n, err := o.ReadAt(p, o.offset)
	if o.offset += int64(n); n > 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// Stat implements vfs.File.
func (o *openFile) Stat() (vfs.FileInfo, error) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.File.Stat()
}

// Prefetch implements vfs.File.
func (o *openFile) Prefetch(offset, length int64) error {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.File.Prefetch(offset, length)
}

// Fd implements vfs.File. A descriptor would not stay valid.
func (o *openFile) Fd() uintptr { return vfs.InvalidFd }

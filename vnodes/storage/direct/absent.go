package direct

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sort"
	"weak"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// filterShare is the part of the block cache that Filters may take: a sixth.
	filterShare = 6
	// maxListings bounds how often LoadFilters starts again because a compaction has deleted a file.
	maxListings = 4
)

// Filters proves from memory alone that a key holds nothing. It has the bounds and Bloom filters of the SSTables at one
// moment. Compactions add no keys, so it stays valid until the next flush, which it notices, or the next ingestion,
// which the caller must notice. Immutable.
type Filters struct {
	d       *Reader
	oldest  weak.Pointer[byte] // the oldest memtable before the files were listed; each flush removes the oldest
	runs    [][]filteredFile   // of SSTables that don't overlap
	byFile  map[uint64][]byte
	size    int64
	release func()
}

// filteredFile is an SSTable whose keys are in [first, last].
type filteredFile struct {
	first, last []byte
	filter      []byte // nil: the file may have any key
}

// FilterSource says which SSTables' filters are worth their memory, and opens those files.
type FilterSource struct {
	Wanted func(first, last []byte) bool
	Open   func(number uint64) (vfs.File, error)
}

// LoadFilters lists the SSTables, and reads the filters that old (which may be nil) lacks. It returns nil if nothing can
// be proved. The caller releases the result.
func (d *Reader) LoadFilters(old *Filters, source FilterSource) *Filters {
	if d.state == nil {
		return nil
	}
	for listings := 1; ; listings++ {
		f := &Filters{d: d, byFile: map[uint64][]byte{}}
		d.state.mu.RLock()
		f.oldest = weak.Make((*byte)(d.state.entries()[0]))
		d.state.mu.RUnlock()
		levels, err := d.db.SSTables()
		if err != nil {
			return nil
		}
		complete := true
		for _, run := range append(runsOfL0(levels[0]), levels[1:]...) {
			complete = f.addRun(run, old, source) && complete
		}
		if complete || listings == maxListings {
			f.release = d.cache.Reserve(int(f.size))
			return f
		}
		old = f
	}
}

// Release returns the memory to the block cache. Absent may still be called.
func (f *Filters) Release() { f.release() }

// addRun adds SSTables that don't overlap. It reports false if one has been deleted.
func (f *Filters) addRun(files []pebble.SSTableInfo, old *Filters, source FilterSource) (complete bool) {
	complete = true
	run := make([]filteredFile, len(files))
	for i := range files {
		file, number := &run[i], uint64(files[i].BackingSSTNum)
		file.first, file.last = files[i].Smallest.UserKey, files[i].Largest.UserKey
		if f.size >= f.d.cacheBytes/filterShare || !source.Wanted(file.first, file.last) {
			continue
		}
		known := false
		if old != nil {
			file.filter, known = old.byFile[number]
		}
		if !known {
			var err error
			if file.filter, err = f.d.readFilter(number, source); err != nil { // reads and scrubs report damage
				complete = complete && !errors.Is(err, os.ErrNotExist)
				continue
			}
		}
		f.byFile[number] = file.filter
		f.size += int64(len(file.filter))
	}
	f.runs = append(f.runs, run)
	return complete
}

// readFilter returns an SSTable's Bloom filter, or nil if it has none.
func (d *Reader) readFilter(number uint64, source FilterSource) ([]byte, error) {
	file, err := source.Open(number)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // it was only read
	readable, err := sstable.NewSimpleReadable(borrowedFile{file})
	if err != nil {
		return nil, err
	}
	r, err := sstable.NewReader(context.Background(), readable, d.format)
	if err != nil {
		return nil, err
	}
	defer func() { _ = r.Close() }()
	layout, err := r.Layout()
	if err != nil {
		return nil, err
	}
	handle, ok := layout.FilterByName("fullfilter." + d.filter.Name())
	if !ok {
		return nil, nil
	}
	var buffers blockBuffers
	filter, err := buffers.readBlock(file, handle, r.BlockReader().ChecksumType(), maxMetaBlock)
	if err != nil {
		return nil, err
	}
	return bytes.Clone(filter), nil
}

// Current reports whether no flush has ended since the files were listed.
func (f *Filters) Current() bool {
	f.d.state.mu.RLock()
	defer f.d.state.mu.RUnlock()
	return f.currentHeld()
}

func (f *Filters) currentHeld() bool { return f.oldest.Value() == (*byte)(f.d.state.entries()[0]) }

// MaxKeys is how many keys Absent takes.
const MaxKeys = 64

// Absent returns the keys that certainly hold nothing: bit i stands for keys[i].
// It may miss a write that is in progress. REQUIRES: no file was ingested since LoadFilters was called.
func (f *Filters) Absent(keys [][]byte) (absent uint64) {
	for i, key := range keys {
		if !f.mayBeInFiles(key) {
			absent |= 1 << i
		}
	}
	s := f.d.state
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !f.currentHeld() {
		return 0
	}
	for _, entry := range s.entries() {
		points, tail, ok := s.list(entry, s.points)
		if !ok {
			return 0
		}
		absent = points.absent(keys, absent, tail)
	}
	return absent
}

func (f *Filters) mayBeInFiles(key []byte) bool {
	prefix := f.d.format.Comparer.Split.Prefix(key)
	for _, run := range f.runs {
		i := sort.Search(len(run), func(i int) bool { return bytes.Compare(key, run[i].last) <= 0 })
		// A file that ends with a range deletion may share its last key with the next file.
		for ; i < len(run) && bytes.Compare(key, run[i].first) >= 0; i++ {
			if run[i].filter == nil || f.d.filter.MayContain(pebble.TableFilter, run[i].filter, prefix) {
				return true
			}
		}
	}
	return false
}

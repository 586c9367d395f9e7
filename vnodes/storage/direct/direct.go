// Package direct speeds up reads by going around Pebble's API: it reads memtables in Pebble's private
// memory, and decodes the blocks of SSTables and blob files itself. No other package depends on those internals, so
// an upgrade of Pebble is checked here. Of nodedb, it imports only sizes. Start reading at Reader.
package direct

import (
	"bytes"
	"io"
	"reflect"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	// indexShare is the part of the block cache that block indexes and filters may take: a quarter. Memtables take up to
	// half (storage's cacheroom.go), and all other reads need the rest.
	indexShare = 4
	// blobShare is the part that the indexes of blob files may take: an eighth. Cached blocks may take at least as much.
	blobShare = 8
	// minBlobCacheBytes is what a scan needs for the blocks, and for the indexes, of the most blob files that overlap.
	// A small block cache, such as that of a restore, doesn't pay for it.
	minBlobCacheBytes = 8 << 20
	// minBlobDescriptors is the part of the store's descriptors that blob files get even if SSTables use all of them.
	minBlobDescriptors = 8
	// maxDirectStore is the largest store that is read directly, as a multiple of the block cache. Block indexes and
	// the filters above the last level take about a 200th of a store.
	maxDirectStore = 200 / indexShare
	// A list of files is made again after minStaleReads reads, plus one for every filesPerStaleRead files, have found it
	// out of date. That bounds its cost per read, however often files change.
	minStaleReads     = 8
	filesPerStaleRead = 4
)

// maxCachedStore is the largest store whose single rows are read through the block cache, if that is no smaller.
// Beyond it, filling the cache costs more than the cache saves.
var maxCachedStore = sizes.Vary[int64]("direct.maxCachedStore", 256<<20, 0)

// Reader reads single rows. In all but small stores, it searches the SSTables itself: it
// opens no iterators, and reads the row's block into a buffer that it reuses. Safe for concurrent use.
//
// It follows Pebble's Get, and leaves all that is unusual to it, errors included:
//   - a memtable has a range deletion, or a large value for the key;
//   - the files have changed since they were listed;
//   - a file that may have the key is virtual, has a range deletion near the key, or is not open.
//
// Unlike Get, it may see a write that is flushed but not yet published. The engine has that write in doubt, so the read
// waits for it.
type Reader struct {
	Blobs BlobFiles

	db    *pebble.DB
	state *readState // nil: Pebble's memory may not be read

	compactions atomic.Pointer[reflect.Value] // Pebble's set of running ones, which begin before Attach

	format     sstable.ReaderOptions
	filter     pebble.FilterPolicy
	cache      *pebble.Cache
	cacheBytes int64
	blockBytes int
	mostFiles  int // that Pebble keeps open

	list    atomic.Pointer[fileList]
	stale   atomic.Int64 // reads that found list out of date
	listing atomic.Bool
	open    sync.Map     // file number (uint64) -> *openTable
	held    atomic.Int64 // bytes of all block indexes and filters
	lookups sync.Pool    // of *lookup
	answers atomic.Uint64

	openTables atomic.Int64
	blocks     blockCache
	fetchers   sync.Pool // of *Fetcher
}

// fileList is the SSTables of one version.
type fileList struct {
	version versionID
	files   int
	// runs are SSTables that don't overlap. Of two runs that have a key, the first has the newer entries. Empty if
	// the store is not read directly.
	runs [][]listedFile
}

// listedFile is an SSTable of a fileList.
type listedFile struct {
	first, end []byte // its keys are in [first, end)
	number     uint64
	info       pebble.TableInfo // lists the blob files that it refers to
	virtual    bool
	bottom     bool                      // on the last level
	open       atomic.Pointer[openTable] // what Reader.open had for it last
}

// New returns a Reader for a store that is about to be opened with the given options, whose defaults are filled in.
// The store must order keys as bytes, and have the same filter policy on all levels. cacheBytes is the configured size
// of the block cache. openBlob opens the blob file with a number.
func New(o *pebble.Options, cacheBytes int64, openBlob func(number uint64) (vfs.File, error)) *Reader {
	d := &Reader{
		format: o.MakeReaderOptions(), filter: o.Levels[0].FilterPolicy, cache: o.Cache, cacheBytes: cacheBytes,
		blockBytes: o.Levels[0].BlockSize, mostFiles: o.MaxOpenFiles,
	}
	d.list.Store(&fileList{})
	d.lookups.New = func() any { return newLookup(&d.format, &d.Blobs) }
	d.fetchers.New = func() any { return &Fetcher{d: d} }
	besideMemTables := cacheBytes - 2*int64(o.MemTableSize)
	share, from := cacheBytes/blobShare, o.Cache
	if share < minBlobCacheBytes {
		share, from = min(cacheBytes, minBlobCacheBytes), nil
	}
	d.blocks.init(from, max(share, besideMemTables/3))
	d.Blobs.open = openBlob
	d.Blobs.init(from, share, d.blobDescriptors)
	return d
}

// blobDescriptors returns how many blob files may stay open: they get the descriptors that SSTables leave.
func (d *Reader) blobDescriptors() int64 {
	return max(int64(d.mostFiles)-d.openTables.Load(), int64(d.mostFiles/minBlobDescriptors))
}

// Attach gives the Reader its store, just after the store was opened. Call it before Get.
func (d *Reader) Attach(db *pebble.DB) {
	d.db, d.state = db, findReadState(db)
	if d.state != nil {
		d.compactions.Store(new(field(reflect.ValueOf(db), "mu", "compact", "inProgress")))
	}
}

// Reads returns the number of reads that were answered without Pebble.
func (d *Reader) Reads() uint64 { return d.answers.Load() }

// IndexBytes returns how much of the block cache the block indexes and filters take.
func (d *Reader) IndexBytes() int64 { return d.held.Load() }

// Get returns the value of a key, as Pebble's Get does.
func (d *Reader) Get(key []byte) ([]byte, io.Closer, error) {
	list := d.list.Load()
	if len(list.runs) == 0 {
		return d.askPebble(list, key)
	}
	l := d.lookups.Get().(*lookup)
	ok := d.state.collect(list.version, key, l) && (l.complete || d.search(list, key, l))
	merged := l.merged
	l.merged, l.complete = nil, false
	d.lookups.Put(l)
	if !ok {
		return d.askPebble(list, key)
	}
	d.answers.Add(1)
	if merged == nil {
		return nil, nil, pebble.ErrNotFound
	}
	return merged.Finish(true)
}

// askPebble reads a key that a list could not answer for, and replaces that list in time if it is out of date.
func (d *Reader) askPebble(list *fileList, key []byte) ([]byte, io.Closer, error) {
	switch {
	case d.state == nil || d.state.currentVersion() == list.version:
	case d.stale.Add(1) >= int64(minStaleReads+list.files/filesPerStaleRead) && !d.listing.Swap(true):
		d.listFiles()
		d.stale.Store(0)
		d.listing.Store(false)
	}
	value, closer, err := d.db.Get(key)
	if len(value) >= d.blockBytes { // it has cost the block cache as much as that many small rows
		d.stale.Add(int64(len(value) / d.blockBytes))
	}
	return value, closer, err
}

// listFiles replaces the list, unless the files change meanwhile.
func (d *Reader) listFiles() {
	list := &fileList{version: d.state.currentVersion()}
	levels, err := d.db.SSTables()
	if err != nil || d.state.currentVersion() != list.version {
		return // Pebble goes on reading, and reports what is wrong
	}
	var size int64
	for _, level := range levels {
		list.files += len(level)
		for i := range level {
			size += int64(level[i].Size)
		}
	}
	if d.outgrowsCache(size) && size/maxDirectStore <= d.cacheBytes && list.files <= d.mostFiles {
		for _, run := range runsOfL0(levels[0]) {
			list.addRun(run, false)
		}
		for i, level := range levels[1:] {
			list.addRun(level, i+2 == len(levels))
		}
	}
	d.list.Store(list)
}

// outgrowsCache reports whether a store whose SSTables have a size is too large to be read through the block cache.
func (d *Reader) outgrowsCache(size int64) bool {
	most := min(d.cacheBytes, maxCachedStore)
	if size > most {
		return true
	}
	withBlobs, err := d.db.EstimateDiskUsage([]byte{0}, bytes.Repeat([]byte{0xff}, fixedBytes))
	return err == nil && int64(withBlobs) > most
}

// runsOfL0 divides L0, whose files Pebble lists oldest first, into runs.
func runsOfL0(files []pebble.SSTableInfo) (runs [][]pebble.SSTableInfo) {
	for _, f := range slices.Backward(files) {
		overlaps := func(other pebble.SSTableInfo) bool {
			return bytes.Compare(f.Smallest.UserKey, other.Largest.UserKey) <= 0 &&
				bytes.Compare(other.Smallest.UserKey, f.Largest.UserKey) <= 0
		}
		if len(runs) == 0 || slices.ContainsFunc(runs[len(runs)-1], overlaps) {
			runs = append(runs, nil)
		}
		runs[len(runs)-1] = append(runs[len(runs)-1], f)
	}
	for _, run := range runs {
		slices.SortFunc(run, func(a, b pebble.SSTableInfo) int {
			return bytes.Compare(a.Smallest.UserKey, b.Smallest.UserKey)
		})
	}
	return runs
}

func (l *fileList) addRun(files []pebble.SSTableInfo, bottom bool) {
	if len(files) == 0 {
		return
	}
	run := make([]listedFile, len(files))
	for i := range files {
		from, f := &files[i], &run[i]
		f.first, f.end = bytes.Clone(from.Smallest.UserKey), bytes.Clone(from.Largest.UserKey)
		if !from.Largest.IsExclusiveSentinel() {
			f.end = append(f.end, 0)
		}
		f.number, f.info, f.virtual, f.bottom = uint64(from.BackingSSTNum), from.TableInfo, from.Virtual, bottom
	}
	l.runs = append(l.runs, run)
}

// search collects a key's entries, newest first. It reports false if Pebble has to read the key.
func (d *Reader) search(list *fileList, key []byte, l *lookup) bool {
	for _, run := range list.runs {
		i := sort.Search(len(run), func(i int) bool { return bytes.Compare(key, run[i].end) < 0 })
		if i == len(run) || bytes.Compare(key, run[i].first) < 0 {
			continue
		}
		if t := d.opened(&run[i]); t == nil || !t.search(key, &run[i], l) {
			return false
		}
		if l.complete {
			break
		}
	}
	return true
}

// opened returns a file as Pebble has it open, or nil.
func (d *Reader) opened(f *listedFile) *openTable {
	if t := f.open.Load(); t != nil && t.users.Load() > 0 {
		return t
	}
	found, ok := d.open.Load(f.number)
	if !ok || f.virtual {
		return nil
	}
	t := found.(*openTable)
	f.open.Store(t)
	return t
}

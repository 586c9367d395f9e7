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

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	// indexShare is the part that block indexes and filters may take of what memtables leave of the block cache: half.
	// Memtables leave at least half (../core/cacheroom.go).
	indexShare = 2
	// upperShare is the part of that which the last level leaves to new files above it, which far more reads pass.
	upperShare = 8
	// blobShare is the part of the cache that the indexes of blob files may take: an eighth. Cached blocks may take at least as much.
	blobShare = 8
	// minBlobCacheBytes is what a scan needs for the blocks, and for the indexes, of the most blob files that overlap.
	// A small block cache, such as that of a restore, doesn't pay for it.
	minBlobCacheBytes = 8 << 20
	// minBlobDescriptors is the part of the store's descriptors that blob files get even if SSTables use all of them.
	minBlobDescriptors = 8
	// maxDirectStore is the largest store that is read directly, as a multiple of indexRoom. Block indexes and
	// the filters above the last level take about an 800th of a store of 1 KB rows, and a 400th with 100 bytes.
	maxDirectStore = 800
	// A new list of files takes minListReads reads, plus one for every filesPerListRead files. That bounds its cost per
	// read, however often files change.
	minListReads     = 8
	filesPerListRead = 4
	// savedLists is how many lists the direct reads may pay for in advance. A flush often starts several compactions.
	savedLists = 64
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
	indexRoom  int64 // the most bytes of block indexes and filters
	blockBytes int
	mostFiles  int // that Pebble keeps open

	list    atomic.Pointer[fileList]
	stale   atomic.Int64 // reads that found list out of date
	spent   atomic.Int64 // the part of answers that has paid for lists
	listing atomic.Bool
	open    sync.Map     // file number (uint64) -> *openTable
	held    atomic.Int64 // bytes of all block indexes and filters
	lookups sync.Pool    // of *lookup
	answers atomic.Uint64

	filters    atomic.Int64 // the part of held that is filters
	filterRoom atomic.Int64 // what the indexes of all files are expected to leave for those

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
	below      int                       // the number of levels under its own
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
	d.indexRoom = max(besideMemTables, cacheBytes/2) / indexShare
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
	l.keys[1].key = key
	ok := d.search(list, l.keys[1:], l)
	merged := l.keys[1].end()
	d.release(l)
	if !ok {
		return d.askPebble(list, key)
	}
	d.answers.Add(1)
	if merged == nil {
		return nil, nil, pebble.ErrNotFound
	}
	return merged.Finish(true)
}

func (d *Reader) release(l *lookup) {
	l.spoil()
	l.values.spoil()
	buffers.Spoil(slices.Clip(l.window.bytes))
	d.lookups.Put(l)
}

// GetWithHeader returns the entries of a row and of its partition's header, from one state of the store. Each is nil if
// there are none. It reports false if an iterator has to read them, as it does for a header of more than headerBytes.
func (d *Reader) GetWithHeader(headerKey, rowKey []byte, headerBytes int) (header, row pebble.ValueMerger, ok bool) {
	list := d.list.Load()
	if len(list.runs) > 0 {
		l := d.lookups.Get().(*lookup)
		l.keys[0].key, l.keys[0].header, l.keys[0].room, l.keys[1].key = headerKey, true, headerBytes, rowKey
		ok = d.search(list, l.keys[:], l)
		header, row = l.keys[0].end(), l.keys[1].end()
		d.release(l)
	}
	if !ok {
		d.refresh(list)
		return nil, nil, false
	}
	d.answers.Add(1)
	return header, row, true
}

// refresh follows a read that a list could not answer, and replaces that list in time if it is out of date.
// Earlier direct reads count too: they leave Pebble's cache cold, so each read by Pebble waits for the disk many times.
func (d *Reader) refresh(list *fileList) {
	if d.state == nil || d.state.currentVersion() == list.version {
		return
	}
	price, answers := int64(minListReads+list.files/filesPerListRead), int64(d.answers.Load())
	saved := min(answers-d.spent.Load(), savedLists*price)
	if saved+d.stale.Add(1) >= price && !d.listing.Swap(true) {
		d.listFiles()
		d.spent.Store(answers - max(saved-price, 0))
		d.stale.Store(0)
		d.listing.Store(false)
	}
}

// askPebble reads a key that a list could not answer for.
func (d *Reader) askPebble(list *fileList, key []byte) ([]byte, io.Closer, error) {
	d.refresh(list)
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
	if d.outgrowsCache(size) && size/maxDirectStore <= d.indexRoom && list.files <= d.mostFiles {
		d.filterRoom.Store(max(d.indexRoom/2, d.indexRoom-2*size/maxDirectStore))
		for _, run := range runsOfL0(levels[0]) {
			list.addRun(run, len(levels)-1)
		}
		for i, level := range levels[1:] {
			list.addRun(level, len(levels)-2-i)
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

func (l *fileList) addRun(files []pebble.SSTableInfo, below int) {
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
		f.number, f.info, f.virtual, f.below = uint64(from.BackingSSTNum), from.TableInfo, from.Virtual, below
	}
	l.runs = append(l.runs, run)
}

// search collects the entries of a row, or of a header and a row, newest first. It reports false if Pebble has to read them.
func (d *Reader) search(list *fileList, keys []sought, l *lookup) bool {
	if !d.state.collect(list.version, keys, l) {
		return false
	}
	for _, run := range list.runs {
		for rest := keys; len(rest) > 0; {
			n := 1
			if f := fileWith(run, &rest[0]); f != nil {
				if len(rest) > 1 && bytes.Compare(rest[1].key, f.end) < 0 {
					n++
				}
				if t := d.opened(f); t == nil || !t.search(rest[:n], f, l) {
					return false
				}
			}
			rest = rest[n:]
		}
	}
	return true
}

// fileWith returns the file of a run that may have more entries of a key, or nil.
func fileWith(run []listedFile, s *sought) *listedFile {
	if s.complete {
		return nil
	}
	i := sort.Search(len(run), func(i int) bool { return bytes.Compare(s.key, run[i].end) < 0 })
	if i == len(run) || bytes.Compare(s.key, run[i].first) < 0 {
		return nil
	}
	return &run[i]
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

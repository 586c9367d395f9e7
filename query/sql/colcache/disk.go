package colcache

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/rowkey"
)

const (
	minFileCharge     = 32 << 10         // bytes; it bounds the number of files, and the memory that describes them
	diskReserve       = 256 << 20        // bytes that the cache leaves free, above those at which writes are refused
	evictAfter        = 10 * time.Minute // a block that was used more recently does not make way for another
	retryStoringAfter = time.Minute      // when a block did not fit, or could not be written
)

// defaultMinStoredRows is the size of the smallest block with a file. Fewer rows are read as fast from the table.
var defaultMinStoredRows = sizes.Vary("colcache.defaultMinStoredRows", 128, 2)

// DiskOptions say where the columnar cache keeps its files.
type DiskOptions struct {
	FS      disk.FS
	Dir     string
	Bytes   int64                 // of all files; 0: the cache is in memory only
	MinRows int                   // of a block that gets a file; 0: defaultMinStoredRows
	Spare   func() (uint64, bool) // storage.Engine.Spare
	Metrics *metrics.Registry
}

// Block is a block on disk. Its file never changes.
type Block struct {
	Header
	file    blockFile
	removed atomic.Bool
	used    atomic.Int64 // Unix nanoseconds; 0: not by this process

	in rowkey.Interval // set by Disk.add, which compares it with those of all blocks of the range
}

// Selectors returns those of the table's columns that the block has.
func (b *Block) Selectors() (list []string) {
	for _, c := range b.file.columns {
		if selector := c.selector.Value(); selector != KeysSelector {
			list = append(list, selector)
		}
	}
	return list
}

func (f *blockFile) find(selector string) int {
	return slices.IndexFunc(f.columns, func(e extent) bool { return e.selector.Value() == selector })
}

func (f *blockFile) charge() int64 { return max(f.bytes, minFileCharge) }

// Removed reports whether the block's file was deleted.
func (b *Block) Removed() bool { return b.removed.Load() }

// Touch records a use of the block, which delays its eviction.
func (b *Block) Touch() { b.used.Store(time.Now().UnixNano()) }

// Disk keeps blocks in the files of one directory, within a number of bytes. A file that cannot be read or written is
// only a miss. Safe for concurrent use.
type Disk struct {
	DiskOptions
	logger *slog.Logger
	loaded chan struct{} // closed when the files of earlier processes are known
	number atomic.Uint64 // of the last file

	readBytes, writtenBytes, failures, evictions metrics.Counter

	mu struct {
		sync.Mutex
		ranges  map[Key]map[string]*Block // by the key without after, then by after
		bytes   int64
		writing int64     // reserved for files that are being written
		refused time.Time // when a block was last not stored
	}
}

// NewDisk returns a cache whose Find waits until Load has run.
func NewDisk(o DiskOptions, logger *slog.Logger) *Disk {
	o.MinRows = cmp.Or(o.MinRows, defaultMinStoredRows)
	d := &Disk{DiskOptions: o, logger: logger, loaded: make(chan struct{})}
	d.mu.ranges = map[Key]map[string]*Block{}
	const prefix = "nodedb_sql_columnar_cache_"
	d.readBytes = o.Metrics.Counter(prefix+"read_bytes_total", "Bytes read from the columnar cache's files.")
	d.writtenBytes = o.Metrics.Counter(prefix+"written_bytes_total", "Bytes written to the columnar cache's files.")
	d.failures = o.Metrics.Counter(prefix+"file_errors_total",
		"Files of the columnar cache that were damaged, or could not be read or written. Queries read the table instead.")
	d.evictions = o.Metrics.Counter(prefix+"evictions_total",
		"Blocks of the columnar cache that were deleted from disk to stay within the size limit, or to free disk space.")
	o.Metrics.GaugeFunc(prefix+"disk_bytes", "Disk space used by the columnar cache.", func() float64 {
		d.mu.Lock()
		defer d.mu.Unlock()
		return float64(d.mu.bytes)
	})
	return d
}

// Load learns the files that earlier processes have left, and deletes those that a crash has torn.
func (d *Disk) Load() {
	defer close(d.loaded)
	names, err := d.FS.List(d.Dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		d.failed(d.Dir, err)
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) })
	torn := 0
	for _, name := range names {
		number, _ := strconv.ParseUint(name, 10, 63) // 0 for another name
		d.number.Store(max(d.number.Load(), number))
		h, f, err := readHeader(d.FS, d.FS.PathJoin(d.Dir, name))
		if err != nil {
			torn++
			d.deleteFiles([]blockFile{{name: d.FS.PathJoin(d.Dir, name)}})
			continue
		}
		d.add(&Block{Header: h, file: f})
	}
	if torn > 0 {
		d.logger.Info("deleted files of the columnar cache that are incomplete or of another release", "files", torn)
	}
}

func (d *Disk) failed(name string, err error) {
	d.failures.Inc()
	d.logger.Warn("cannot use a file of the columnar cache; queries read the table instead", "file", name, "why", err)
}

func rangeOf(key Key) Key {
	key.After = ""
	return key
}

// Find returns nil if there is no such block.
func (d *Disk) Find(key Key) *Block {
	if d.Bytes == 0 {
		return nil
	}
	<-d.loaded
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.ranges[rangeOf(key)][key.After]
}

// Starts returns the After of each block of a key's range, in any order.
func (d *Disk) Starts(key Key) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Keys(d.mu.ranges[rangeOf(key)]))
}

// All returns the blocks, the least recently used first.
func (d *Disk) All() (blocks []*Block) {
	d.mu.Lock()
	for _, of := range d.mu.ranges {
		blocks = slices.AppendSeq(blocks, maps.Values(of))
	}
	d.mu.Unlock()
	slices.SortFunc(blocks, func(a, b *Block) int {
		return cmp.Or(cmp.Compare(a.used.Load(), b.used.Load()), cmp.Compare(a.Written, b.Written))
	})
	return blocks
}

// Read returns the bytes of some columns. If it cannot, it removes the block and returns nil.
func (d *Disk) Read(b *Block, selectors []string) [][]byte {
	columns := make([][]byte, len(selectors))
	if err := d.readFile(&b.file, selectors, columns); err != nil {
		d.Damaged(b, err)
		return nil
	}
	if slices.ContainsFunc(columns, func(c []byte) bool { return c == nil }) {
		return nil
	}
	b.Touch()
	return columns
}

// Damaged removes a block, and reports why unless it was removed while it was read.
func (d *Disk) Damaged(b *Block, err error) {
	if d.Remove(b) > 0 {
		d.failed(b.file.name, err)
	}
}

// readFile fills those of the columns that the file has.
func (d *Disk) readFile(file *blockFile, selectors []string, columns [][]byte) error {
	f, err := d.FS.Open(file.name)
	if err != nil {
		return err
	}
	for i := 0; i < len(selectors) && err == nil; i++ {
		if at := file.find(selectors[i]); at >= 0 {
			columns[i], err = file.columns[at].read(f)
			d.readBytes.Add(float64(len(columns[i])))
		}
	}
	return errors.Join(err, f.Close())
}

// shortage is the number of bytes by which the disk's free space is below the reserve.
func (d *Disk) shortage() int64 {
	if spare, known := d.Spare(); known && spare < diskReserve {
		return diskReserve - int64(spare)
	}
	return 0
}

// Accepts reports whether a new block is likely to be stored.
func (d *Disk) Accepts() bool {
	if d.Bytes == 0 || d.shortage() > 0 {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Since(d.mu.refused) >= retryStoringAfter
}

// Store writes a new block, in place of any with its key. It returns nil if the block is not stored.
func (d *Disk) Store(h Header, columns []Column) *Block {
	old := d.Find(h.Key)
	if !d.Accepts() {
		return nil
	}
	header := appendHeader(nil, &h, columns)
	_, f, err := parseHeader(header[blockFilePrefix:])
	if old != nil && d.excess(f.charge()) > 0 { // Otherwise queries use the old file until the new one is there.
		d.Remove(old)
	}
	ok := err == nil && d.makeRoom(f.charge())
	if ok {
		defer d.endWriting(f.charge())
		f.name = d.FS.PathJoin(d.Dir, strconv.FormatUint(d.number.Add(1), 10))
		if err = d.FS.MkdirAll(d.Dir, 0o700); err == nil {
			err = writeBlockFile(d.FS, f.name, header, columns)
		}
	}
	if err != nil {
		d.failed(f.name, err)
		d.deleteFiles([]blockFile{f})
	}
	if !ok || err != nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.mu.refused = time.Now()
		return nil
	}
	d.writtenBytes.Add(float64(f.bytes))
	b := &Block{Header: h, file: f}
	b.Touch()
	d.add(b)
	return b
}

// excess is the number of bytes by which the files, and some more, are above the limit.
func (d *Disk) excess(more int64) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.bytes + more - d.Bytes
}

// makeRoom evicts only blocks that are out of use. A table that is larger than the limit therefore keeps the blocks
// that it has, instead of replacing them all in every scan. The room is reserved until endWriting.
func (d *Disk) makeRoom(bytes int64) bool {
	if excess := d.excess(bytes); excess > 0 && bytes <= d.Bytes {
		d.evict(excess+d.Bytes/32, evictAfter)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.bytes+d.mu.writing+bytes > d.Bytes {
		return false
	}
	d.mu.writing += bytes
	return true
}

func (d *Disk) endWriting(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.writing -= bytes
}

// Trim evicts blocks, used or not, while the files exceed their limit or the disk is nearly full.
func (d *Disk) Trim() {
	if bytes := max(d.shortage(), d.excess(0)); bytes > 0 {
		d.evict(bytes, 0)
	}
}

// evict frees some bytes, if blocks that were unused for long enough have them.
func (d *Disk) evict(bytes int64, unused time.Duration) {
	for _, b := range d.All() {
		if bytes <= 0 || time.Since(time.Unix(0, b.used.Load())) < unused {
			return
		}
		bytes -= d.Remove(b)
		d.evictions.Inc()
	}
}

// add makes a block known, and deletes those that it replaces.
func (d *Disk) add(b *Block) {
	var unused []blockFile
	defer func() { d.deleteFiles(unused) }()
	b.in = b.Key.Interval(b.Next)
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, old := range d.mu.ranges[rangeOf(b.Key)] {
		if old.Key == b.Key || b.covers(old) {
			unused = append(unused, d.forget(old)...)
		}
	}
	if d.mu.ranges[rangeOf(b.Key)] == nil {
		d.mu.ranges[rangeOf(b.Key)] = map[string]*Block{}
	}
	d.mu.ranges[rangeOf(b.Key)][b.Key.After] = b
	d.mu.bytes += b.file.charge()
}

// covers reports whether another block of the range begins inside this one, so that no scan reaches it any more.
// Sums may overlap, because each replica that asks for them has its own blocks.
func (b *Block) covers(other *Block) bool {
	return !b.Key.IsSums() && !other.Key.IsSums() && b.in.From < other.in.From && other.in.From < b.in.To
}

// forget returns the files to delete. REQUIRES: mu is held.
func (d *Disk) forget(b *Block) []blockFile {
	if b.removed.Swap(true) {
		return nil
	}
	if delete(d.mu.ranges[rangeOf(b.Key)], b.Key.After); len(d.mu.ranges[rangeOf(b.Key)]) == 0 {
		delete(d.mu.ranges, rangeOf(b.Key))
	}
	d.mu.bytes -= b.file.charge()
	return []blockFile{b.file}
}

// Remove deletes a block, and returns the bytes that it was charged; 0 if it was removed already.
func (d *Disk) Remove(b *Block) (bytes int64) {
	d.mu.Lock()
	files := d.forget(b)
	d.mu.Unlock()
	d.deleteFiles(files)
	for i := range files {
		bytes += files[i].charge()
	}
	return bytes
}

// deleteFiles leaves to the next start what it cannot delete.
func (d *Disk) deleteFiles(files []blockFile) {
	for _, f := range files {
		if err := d.FS.Remove(f.name); err != nil && !errors.Is(err, os.ErrNotExist) {
			d.failed(f.name, err)
		}
	}
}

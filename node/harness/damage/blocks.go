package damage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"
)

// This file finds out which keys each block of a sound store holds. It uses only Pebble, so that tests can judge the
// recovery code without trusting it.

// KeyRange is the keys from First to Last, both included.
type KeyRange struct{ First, Last string }

// Block is a block of an SSTable or a blob file, or a record of a WAL.
type Block struct {
	Start, End int64 // in the file, with the checksum
	Keys       []string
	Deletions  []pebble.KeyRange
	// Bounds is what the rest of the file tells about the keys: in an SSTable, the nearest keys of other blocks.
	Bounds KeyRange
}

// Holds reports whether the block has an entry or a range deletion for a key.
func (b *Block) Holds(key string) bool {
	return slices.Contains(b.Keys, key) || slices.ContainsFunc(b.Deletions, func(r pebble.KeyRange) bool {
		return string(r.Start) <= key && key < string(r.End)
	})
}

// Layout is a file that a store uses. Bytes outside Blocks, such as an index or a footer, hold no entries.
type Layout struct {
	File
	Size   int64 // of a WAL: up to the end of its last record
	Level  int   // of an SSTable
	Bounds KeyRange
	Blocks []*Block
}

// Layouts reads the SSTables, blob files, newest WAL and newest manifest of an unencrypted data directory.
// REQUIRES: no node uses fs.
func Layouts(fs vfs.FS, dir string) ([]*Layout, error) {
	comparer, merger := *pebble.DefaultComparer, *pebble.DefaultMerger
	comparer.Name, merger.Name = "nodedb.v1.comparer", "nodedb.v1.merger"
	o := &pebble.Options{FS: fs, ReadOnly: true, Comparer: &comparer, Merger: &merger, Logger: quietLogger{pebble.DefaultLogger}}
	o.EnsureDefaults()
	s := storeReader{fs: fs, dir: fs.PathJoin(dir, "store"), options: o.MakeReaderOptions()}
	db, err := pebble.Open(s.dir, o)
	if err != nil {
		return nil, err
	}
	levels, err := db.SSTables()
	for level, tables := range levels {
		for i := range tables {
			err = errors.Join(err, s.addSSTable(level, &tables[i]))
		}
	}
	err = errors.Join(err, db.Close(), s.addWAL(), s.addManifest(dir))
	return s.layouts, err
}

type quietLogger struct{ pebble.Logger }

func (quietLogger) Infof(string, ...any) {}

type storeReader struct {
	fs      vfs.FS
	dir     string
	options sstable.ReaderOptions
	layouts []*Layout
}

// add begins the layout of a file, and opens the file.
func (s *storeReader) add(path string, kind Kind) (*Layout, objstorage.Readable, error) {
	content, err := Read(s.fs, path)
	l, file := &Layout{File: File{path, kind}, Size: int64(len(content))}, &objstorage.MemObj{}
	s.layouts = append(s.layouts, l)
	return l, file, errors.Join(err, file.Write(content))
}

func blockAt(h block.Handle, bounds KeyRange) *Block {
	return &Block{Start: int64(h.Offset), End: int64(h.Offset + h.Length + block.TrailerLen), Bounds: bounds}
}

func (s *storeReader) addSSTable(level int, info *pebble.SSTableInfo) error {
	l, file, err := s.add(s.fs.PathJoin(s.dir, info.BackingSSTNum.String()+".sst"), SSTable)
	if err != nil {
		return err
	}
	l.Level, l.Bounds = level, KeyRange{string(info.Smallest.UserKey), string(info.Largest.UserKey)}
	r, err := sstable.NewReader(context.Background(), file, s.options)
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }() // it is in memory
	handles, err := r.Layout()
	if err != nil {
		return err
	}
	keys, err := s.keysOf(r, info)
	first := 0
	for _, h := range handles.Data {
		b := blockAt(h.Handle, l.Bounds)
		end := sort.Search(len(keys), func(i int) bool { // the size up to a key is where its block ends
			size, failed := r.EstimateDiskUsage([]byte(keys[0]), []byte(keys[i]), sstable.NoReadEnv)
			err = errors.Join(err, failed)
			return int64(size) > b.End
		})
		if first > 0 {
			b.Bounds.First = keys[first-1]
		}
		if end < len(keys) {
			b.Bounds.Last = keys[end]
		}
		b.Keys, first = keys[first:end], end
		l.Blocks = append(l.Blocks, b)
	}
	if err == nil && handles.RangeDel.Length > 0 {
		b := blockAt(handles.RangeDel, l.Bounds)
		b.Deletions, err = deletionsOf(r)
		l.Blocks = append(l.Blocks, b)
	}
	return err
}

func deletionsOf(r *sstable.Reader) (ranges []pebble.KeyRange, _ error) {
	it, err := r.NewRawRangeDelIter(context.Background(), sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if err != nil {
		return nil, err
	}
	defer it.Close()
	span, err := it.First()
	for ; span != nil; span, err = it.Next() {
		ranges = append(ranges, pebble.KeyRange{Start: bytes.Clone(span.Start), End: bytes.Clone(span.End)})
	}
	return ranges, err
}

// keysOf returns the keys of an SSTable, and adds those with values in blob files to the blocks of these files.
func (s *storeReader) keysOf(r *sstable.Reader, info *pebble.SSTableInfo) (keys []string, err error) {
	blobs := sstable.TableBlobContext{References: referencesOf(info.GetBlobReferenceFiles())}
	it, err := r.NewIter(sstable.NoTransforms, nil, nil, blobs)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for kv := it.First(); kv != nil; kv = it.Next() {
		key := string(kv.K.UserKey)
		keys = append(keys, key)
		if v := kv.V.LazyValue(); v.Fetcher != nil && v.Fetcher.BlobFileID != 0 {
			l, err := s.blobFile(uint64(v.Fetcher.BlobFileID))
			if err != nil {
				return nil, err
			}
			b := l.Blocks[blob.DecodeHandleSuffix(v.ValueOrHandle).BlockID]
			b.Keys, b.Bounds, l.Bounds = append(b.Keys, key), b.Bounds.with(key), l.Bounds.with(key)
		}
	}
	return keys, nil
}

func (r KeyRange) with(key string) KeyRange {
	if r.Last == "" {
		return KeyRange{key, key}
	}
	return KeyRange{min(r.First, key), max(r.Last, key)}
}

// references implements sstable.BlobReferences. It is generic because Pebble doesn't export the type of its ids.
type references[ID comparable] []ID

func referencesOf[ID comparable](ids []ID) references[ID] { return ids }

func (r references[ID]) BlobFileIDByID(i blob.ReferenceID) ID { return r[i] }

func (r references[ID]) IDByBlobFileID(id ID) (blob.ReferenceID, bool) {
	i := slices.Index(r, id)
	return blob.ReferenceID(i), i >= 0
}

// blobFile returns the layout of a blob file, which it adds at the first call.
func (s *storeReader) blobFile(number uint64) (*Layout, error) {
	path := s.fs.PathJoin(s.dir, fmt.Sprintf("%06d.blob", number))
	if i := slices.IndexFunc(s.layouts, func(l *Layout) bool { return l.Path == path }); i >= 0 {
		return s.layouts[i], nil
	}
	l, file, err := s.add(path, Blob)
	if err != nil {
		return nil, err
	}
	r, err := blob.NewFileReader(context.Background(), file, blob.FileReaderOptions{})
	if err != nil {
		return nil, err
	}
	description, err := r.Layout() // Pebble exports the handles only as text
	for line := range strings.Lines(description) {
		if strings.HasPrefix(line, "block ") {
			var h block.Handle
			_, failed := fmt.Sscanf(line, "block %d: offset=%d length=%d", new(int), &h.Offset, &h.Length)
			l.Blocks, err = append(l.Blocks, blockAt(h, KeyRange{})), errors.Join(err, failed)
		}
	}
	return l, errors.Join(err, r.Close())
}

func (s *storeReader) addWAL() error {
	logs, err := wal.Scan(wal.Dir{FS: s.fs, Dirname: s.dir})
	if err != nil || len(logs) == 0 {
		return err
	}
	newest := logs[len(logs)-1]
	_, path := newest.SegmentLocation(0)
	content, err := Read(s.fs, path)
	if err != nil {
		return err
	}
	l := &Layout{File: File{path, WAL}}
	s.layouts = append(s.layouts, l)
	for r := recordsOf(record.NewReader, content, newest.Num); ; l.Size = r.Offset() {
		next, err := r.Next()
		if err != nil {
			return nil // a WAL ends with zeros, or with the records of its last use
		}
		batch, err := io.ReadAll(next)
		b := &Block{Start: l.Size, End: r.Offset()}
		if err := errors.Join(err, b.addBatch(batch)); err != nil {
			return err
		}
		l.Blocks = append(l.Blocks, b)
	}
}

// recordsOf is generic because Pebble doesn't export the type of its file numbers.
func recordsOf[N ~uint64](open func(io.Reader, N) *record.Reader, content []byte, number wal.NumWAL) *record.Reader {
	return open(bytes.NewReader(content), N(number))
}

func (b *Block) addBatch(batch []byte) error {
	for entries := batchrepr.Read(batch); ; {
		switch kind, key, value, ok, err := entries.Next(); {
		case !ok:
			return err
		case kind == pebble.InternalKeyKindRangeDelete:
			b.Deletions = append(b.Deletions, pebble.KeyRange{Start: key, End: value})
		case kind != pebble.InternalKeyKindLogData:
			b.Keys = append(b.Keys, string(key))
		}
	}
}

func (s *storeReader) addManifest(dir string) error {
	files, err := list(s.fs, dir, "store")
	for _, f := range slices.Backward(files) {
		if f.Kind == Manifest {
			_, _, err = s.add(f.Path, Manifest)
			break
		}
	}
	return err
}

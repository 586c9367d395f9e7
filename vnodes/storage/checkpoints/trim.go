package checkpoints

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

// Trim reduces a copy of a checkpoint to some tables. A checkpoint has more: small tables share SSTables, the system
// entries have the transactions and logged batches of all tables, and the manifest has keys of all files.
//
// Each shared SSTable is replaced by a file with the wanted entries and their sequence numbers, so the copy reads as the
// checkpoint does. The other files are not opened. Rejected: a compaction, which rewrites all files below a shared one,
// and SSTables that end with each table, which would slow the flushes of a node with thousands of tables.
type Trim struct {
	Tables []row.StorageID
	// Metadata has the content of each file of the checkpoint by its name, as for CheckMetadata.
	Metadata map[string][]byte
	// Open returns an SSTable of the checkpoint. Run closes it.
	Open func(name string) (vfs.File, error)
	// Replace gets each new SSTable. write fills and closes a file.
	Replace func(name string, write func(vfs.File) error) error
}

// Run returns the files of the checkpoint that the copy has unchanged, and the content of its new manifest.
func (t *Trim) Run(ctx context.Context) (unchanged []string, manifest string, content []byte, err error) {
	fs, err := metadataFS(t.Metadata)
	if err != nil {
		return nil, "", nil, err
	}
	found, err := pebble.Peek("", fs)
	if err != nil {
		return nil, "", nil, err
	}
	wanted := wantedKeys(t.Tables)
	content, blobs, err := direct.RewriteManifest("", core.InspectionOptions(fs), func(f *direct.Table) (bool, error) {
		parts, whole := partsOf(f, wanted)
		switch {
		case len(parts) == 0:
			return false, nil
		case f.HasReferences, whole && f.File == f.Number: // An SSTable with references has only one table.
			unchanged = append(unchanged, sstableName(f.File))
			return true, nil
		}
		return t.rewrite(ctx, f, parts)
	})
	for _, number := range blobs {
		unchanged = append(unchanged, storefile.BlobName(number))
	}
	for name := range t.Metadata {
		if _, isManifest := storefile.ManifestNumber(name); !isManifest && !storefile.IsData(name) {
			unchanged = append(unchanged, name)
		}
	}
	return unchanged, fs.PathBase(found.ManifestFilename), content, err
}

func sstableName(number uint64) string { return fmt.Sprintf("%06d.sst", number) }

// wantedKeys returns the keys of some tables, and the entries that a reader of rows needs, which have no values of rows.
// The ranges ascend, and don't touch.
func wantedKeys(tables []row.StorageID) []pebble.KeyRange {
	ranges := []pebble.KeyRange{
		keys.EntriesWith(keys.SpaceEngine, core.HeadersPrefix), keys.EntriesWith(keys.SpaceEngine, seriesstore.DefinitionPrefix),
		keys.EntriesWith(keys.SpaceSystem, lostspan.Prefix),
	}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(tables))) {
		lower, upper := keys.TableSpan(id)
		if last := &ranges[len(ranges)-1]; bytes.Equal(last.End, lower) {
			last.End = upper
		} else {
			ranges = append(ranges, pebble.KeyRange{Start: lower, End: upper})
		}
	}
	return ranges
}

// partsOf returns what some ranges have in common with an SSTable, and whether that is all of the SSTable.
func partsOf(f *direct.Table, ranges []pebble.KeyRange) (parts []pebble.KeyRange, whole bool) {
	bounds := pebble.KeyRange{Start: f.Smallest.UserKey, End: f.Largest.UserKey}
	if !f.Largest.IsExclusiveSentinel() {
		bounds.End = append(slices.Clip(bounds.End), 0)
	}
	for _, r := range ranges {
		if part, ok := commonKeys(r, bounds); ok {
			parts = append(parts, part)
			whole = bytes.Equal(part.Start, bounds.Start) && bytes.Equal(part.End, bounds.End)
		}
	}
	return parts, whole
}

func commonKeys(a, b pebble.KeyRange) (_ pebble.KeyRange, some bool) {
	if bytes.Compare(b.Start, a.Start) > 0 {
		a.Start = b.Start
	}
	a.End = keys.EarlierEnd(a.End, b.End)
	return a, bytes.Compare(a.Start, a.End) < 0
}

// rewrite replaces an SSTable by some parts of it. It reports false if those are empty.
func (t *Trim) rewrite(ctx context.Context, f *direct.Table, parts []pebble.KeyRange) (keep bool, err error) {
	file, err := t.Open(sstableName(f.File))
	if err != nil {
		return false, err
	}
	readable, err := sstable.NewSimpleReadable(storefile.BlockChecker{File: file})
	if err != nil {
		return false, errors.Join(err, file.Close())
	}
	r, err := sstable.NewReader(ctx, readable, core.InspectionOptions(vfs.NewMem()).MakeReaderOptions())
	if err != nil {
		return false, errors.Join(err, file.Close())
	}
	defer func() { _ = r.Close() }() // it was only read
	deletions, err := deletionsIn(ctx, r, parts)
	if err != nil {
		return false, err
	}
	keep = len(deletions) > 0
	err = eachEntryIn(r, parts, func(pebble.InternalKey, []byte) (more bool, _ error) {
		keep = true
		return false, nil
	})
	if err != nil || !keep {
		return false, err
	}
	f.File = f.Number
	return true, t.Replace(sstableName(f.Number), func(to vfs.File) error {
		w := sstable.NewRawWriter(objstorageprovider.NewFileWritable(to), sstable.WriterOptions{
			Comparer: keys.Comparer, MergerName: keys.MergerName, TableFormat: core.FormatMajorVersion.MaxTableFormat(),
			DisableValueBlocks: true, BlockSize: core.BlockBytes, Compression: sstable.ZstdCompression,
		})
		err := eachEntryIn(r, parts, func(key pebble.InternalKey, value []byte) (more bool, _ error) {
			return true, w.Add(key, value, false)
		})
		for i := 0; err == nil && i < len(deletions); i++ {
			err = w.EncodeSpan(deletions[i])
		}
		if err := errors.Join(err, w.Close()); err != nil {
			return err
		}
		written, err := w.Metadata()
		if err == nil {
			setBounds(f, written)
		}
		return err
	})
}

// setBounds gives an SSTable the size and the bounds of its new file.
func setBounds(f *direct.Table, written *sstable.WriterMetadata) {
	var keys []pebble.InternalKey
	if written.HasPointKeys {
		keys = append(keys, written.SmallestPoint, written.LargestPoint)
	}
	if written.HasRangeDelKeys {
		keys = append(keys, written.SmallestRangeDel, written.LargestRangeDel)
	}
	slices.SortFunc(keys, func(a, b pebble.InternalKey) int {
		return cmp.Or(bytes.Compare(a.UserKey, b.UserKey), cmp.Compare(b.Trailer, a.Trailer))
	})
	f.Size, f.Smallest, f.Largest = written.Size, keys[0], keys[len(keys)-1]
}

// eachEntryIn visits the entries in some parts of an SSTable. Keys and values are valid until visit returns.
func eachEntryIn(
	r *sstable.Reader, parts []pebble.KeyRange, visit func(pebble.InternalKey, []byte) (more bool, err error),
) error {
	more := true
	for i := 0; more && i < len(parts); i++ {
		it, err := r.NewIter(sstable.NoTransforms, parts[i].Start, parts[i].End, sstable.AssertNoBlobHandles)
		if err != nil {
			return err
		}
		for kv := it.SeekGE(parts[i].Start, 0); kv != nil && more && err == nil; kv = it.Next() {
			var value []byte
			if value, _, err = kv.Value(nil); err == nil {
				more, err = visit(kv.K, value)
			}
		}
		if err := errors.Join(err, it.Close()); err != nil {
			return err
		}
	}
	return nil
}

// deletionsIn returns the range deletions of an SSTable, cut to some parts of it.
func deletionsIn(ctx context.Context, r *sstable.Reader, parts []pebble.KeyRange) (list []sstable.Span, _ error) {
	it, err := r.NewRawRangeDelIter(ctx, sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if err != nil || it == nil {
		return nil, err
	}
	defer it.Close()
	s, err := it.First()
	for ; s != nil && err == nil; s, err = it.Next() {
		for _, part := range parts {
			if common, ok := commonKeys(part, pebble.KeyRange{Start: s.Start, End: s.End}); ok {
				cut := sstable.Span{Start: common.Start, End: common.End, Keys: s.Keys}
				list = append(list, cut.Clone())
			}
		}
	}
	return list, err
}

// Package checkpoints checks and trims copies of checkpoints, such as those in a backup. It opens no store. Start reading
// at CheckMetadata.
package checkpoints

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// HasBlocks reports whether a file of a checkpoint is an SSTable or a blob file. No store changes such a file.
func HasBlocks(name string) bool { return storefile.IsData(name) }

// CheckBlocks verifies all checksums of an SSTable or a blob file. It reads the index at the file's end, and then the
// blocks in ascending order.
func CheckBlocks(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	f := &storefile.ForeignFile{Content: content, Bytes: size}
	if strings.HasSuffix(name, storefile.BlobSuffix) {
		var r direct.BlobReader
		_, err := r.Open(singleFileFS{file: f}, name)
		for i := 0; err == nil && i < r.Blocks(); i++ {
			err = r.CheckBlock(i)
		}
		return err
	}
	readable, err := sstable.NewSimpleReadable(storefile.BlockChecker{File: f})
	if err != nil {
		return err
	}
	r, err := sstable.NewReader(ctx, readable, core.InspectionOptions(vfs.NewMem()).MakeReaderOptions())
	if err != nil {
		return err
	}
	return errors.Join(r.ValidateBlockChecksums(), r.Close())
}

// singleFileFS supports only Open, which returns the same file for every name.
type singleFileFS struct {
	vfs.FS
	file vfs.File
}

func (s singleFileFS) Open(string, ...vfs.OpenOption) (vfs.File, error) { return s.file, nil }

// CheckMetadata verifies that a checkpoint's manifest is whole, that the checkpoint opens, and that it has all files
// that the manifest names. files has the content of each file by its name, or nil for a file that HasBlocks.
func CheckMetadata(files map[string][]byte) error {
	fs, err := metadataFS(files)
	if err != nil {
		return err
	}
	if _, err := storefile.CheckVersion(storefile.FormatFile, files[storefile.FormatFile]); err != nil {
		return err
	}
	db, err := pebble.Open("", core.InspectionOptions(fs))
	if err != nil {
		return fmt.Errorf("%w: %w", storeapi.ErrCorrupt, err)
	}
	levels, err := db.SSTables() // fails if an SSTable is missing
	for _, number := range storefile.AllBlobs(slices.Concat(levels...)) {
		if _, ok := files[storefile.BlobName(number)]; !ok {
			err = fmt.Errorf("%w: %s is missing", storeapi.ErrCorrupt, storefile.BlobName(number))
		}
	}
	return errors.Join(err, db.Close())
}

// metadataFS returns a file system in memory with the files of CheckMetadata.
func metadataFS(files map[string][]byte) (vfs.FS, error) {
	fs := vfs.NewMem()
	for name, content := range files {
		// Pebble would take a bad record for the manifest's end, and open an earlier state of the store.
		if _, ok := storefile.ManifestNumber(name); ok {
			if end, _ := storefile.ScanManifest(content); end < int64(len(content)) {
				return nil, fmt.Errorf("%w: %s has no valid record at byte %d", storeapi.ErrCorrupt, name, end)
			}
		}
		f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
		if err != nil {
			return nil, err
		}
		_, err = f.Write(slices.Clone(content))
		if err := errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
	}
	return fs, nil
}

package storefile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// The format file, one line of text, is written before anything else in the directory:
//
//	nodedb storage 1\n
//
// It is raised to SeriesFormat before the first series table is stored, whose keys older releases would misread, to
// BlobFormat before the first table with blob files, and to LongFormat before the first long chunk, or chunk of version 2.
// RowBlobFormat precedes the first blob file of an ordinary table.
const (
	FormatFile    = "nodedb-format"
	FormatPrefix  = "nodedb storage "
	FormatVersion = 1
	SeriesFormat  = 2
	BlobFormat    = 3
	LongFormat    = 4
	RowBlobFormat = 5
)

// CheckFormat refuses a directory of a newer format and marks a new one with ours.
func CheckFormat(fs vfs.FS, dir string) (version int, err error) {
	path := fs.PathJoin(dir, FormatFile)
	f, err := fs.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return FormatVersion, WriteFormat(fs, dir, FormatVersion)
	}
	if err != nil {
		return 0, fmt.Errorf("storage: %w", err)
	}
	text, err := io.ReadAll(io.LimitReader(f, 64))
	if err := errors.Join(err, f.Close()); err != nil {
		return 0, fmt.Errorf("storage: read %s: %w", path, err)
	}
	return CheckVersion(path, text)
}

// CheckVersion reads the text of the format file.
func CheckVersion(path string, text []byte) (int, error) {
	rest, ok := bytes.CutPrefix(text, []byte(FormatPrefix))
	version, err := strconv.Atoi(strings.TrimSpace(string(rest)))
	if !ok || err != nil || version < 1 {
		return 0, fmt.Errorf("%w: %s: expected %q and a number, got %q", storeapi.ErrCorrupt, path, FormatPrefix, text)
	}
	if version > Format {
		return 0, fmt.Errorf("%w: %s has format %d, but this binary supports formats up to %d; "+
			"start the newer binary", ErrTooNew, path, version, Format)
	}
	return version, nil
}

func WriteFormat(fs vfs.FS, dir string, version int) error {
	path := fs.PathJoin(dir, FormatFile)
	temporary := path + ".tmp"
	f, err := fs.Create(temporary, vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("storage: %w", err)
	}
	_, err = fmt.Fprintf(f, "%s%d\n", FormatPrefix, version)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = fs.Rename(temporary, path)
	}
	if err == nil {
		err = disk.SyncDir(fs, dir)
	}
	if err != nil {
		return fmt.Errorf("storage: write %s: %w", path, err)
	}
	return nil
}

// Format is the newest version of the directories that this release writes. Those without series tables or blob files keep version 1.
const Format = RowBlobFormat

// The SSTables don't show their levels, the bounds of virtual SSTables or the sequence numbers of ingested ones, so a
// manifest can't be rebuilt from them. Each manifest is therefore written twice, and Rescue reads the copy. A release
// that ignores the copy can't outdate it, because every process writes a manifest with a new number.
const ManifestCopyPrefix = "nodedb-copy-"

func ManifestCopyName(number uint64) string { return fmt.Sprintf("%s%06d", ManifestCopyPrefix, number) }

func IsManifestCopy(name string) bool { return strings.HasPrefix(name, ManifestCopyPrefix) }

// ErrTooNew refuses a directory of a newer format.
var ErrTooNew = errors.New("storage: data directory was written by a newer nodedb")

package tablespace

import (
	"errors"
	"io"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// copySuffix marks a copy that is not complete yet.
const copySuffix = ".moving"

// copyBytes are copied, and handed to the disk, at a time.
var copyBytes = sizes.Vary("tablespace.copyBytes", 1<<20, 256)

// Move moves an SSTable to a tablespace, while others read, link or remove it. pace is called after each piece, and may
// wait, or end the move with an error. A file that is there already, or was removed meanwhile, is no error. Calls must
// not overlap.
func (f *FS) Move(name, tablespace string, pace func(bytes int) error) error {
	to, err := f.place(tablespace, name)
	if err != nil {
		return err
	}
	from := f.Path(name)
	if from == to {
		return nil
	}
	source, err := f.FS.Open(from, vfs.SequentialReadsOption)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := errors.Join(f.copy(source, to, pace), source.Close()); err != nil {
		_ = f.FS.Remove(to + copySuffix) // if there is one; Tidy removes what stays
		_ = f.FS.Remove(to)
		return err
	}
	f.moving.Lock()
	defer f.moving.Unlock()
	if err = f.FS.Remove(from); errors.Is(err, os.ErrNotExist) {
		if err = f.FS.Remove(to); errors.Is(err, os.ErrNotExist) {
			return nil
		}
		return err
	}
	if err != nil {
		return err
	}
	return f.reopen(name, to)
}

// copy makes a durable copy, which gets its name only when it is complete.
func (f *FS) copy(source io.Reader, to string, pace func(int) error) error {
	file, err := f.Create(to+copySuffix, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	file = vfs.NewSyncingFile(file, vfs.SyncingFileOptions{BytesPerSync: copyBytes})
	buf := make([]byte, copyBytes)
	for n := len(buf); n > 0 && err == nil; {
		if n, err = source.Read(buf); n > 0 && (err == nil || errors.Is(err, io.EOF)) {
			_, err = file.Write(buf[:n])
			err = errors.Join(err, pace(n))
		}
	}
	if err == nil || err == io.EOF {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	if err := f.Rename(to+copySuffix, to); err != nil {
		return err
	}
	return disk.SyncDir(f.FS, f.PathDir(to))
}

// Tidy removes what interrupted moves have left in a directory: incomplete copies, and second complete ones.
// REQUIRES: the store is locked, and not in use yet.
func (f *FS) Tidy(dir string) error {
	seen := map[string]string{} // the path of each SSTable
	for _, folder := range f.places(dir) {
		names, err := f.FS.List(folder)
		if errors.Is(err, os.ErrNotExist) && f.PathBase(f.PathDir(dir)) == snapshotsFolder {
			continue // a snapshot has a folder only in the tablespaces that have its files
		}
		for i := 0; err == nil && i < len(names); i++ {
			switch name, path := names[i], f.PathJoin(folder, names[i]); {
			case strings.HasSuffix(name, copySuffix):
				err = f.FS.Remove(path)
			case seen[name] != "":
				seen[name], err = f.keepOne(seen[name], path)
			case isSSTable(name):
				seen[name] = path
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keepOne removes one of two copies of an SSTable, and returns the other. They are equal, unless one is the empty file
// that a scrub puts in the place of a missing one.
func (f *FS) keepOne(kept, spare string) (string, error) {
	info, err := f.FS.Stat(kept)
	if err != nil {
		return "", err
	}
	if info.Size() == 0 {
		kept, spare = spare, kept
	}
	if err := disk.SyncDir(f.FS, f.PathDir(kept)); err != nil { // a process that was killed may not have synced the name
		return "", err
	}
	return kept, f.FS.Remove(spare)
}

package tablespace

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/disk"
)

// A store that opens deletes the SSTables that its manifest doesn't list. So a tablespace must never serve two stores,
// and a copy of a data directory has the same id as its original. This file keeps them apart.

const (
	storeLock = "LOCK" // Pebble's
	lockFile  = "nodedb-tablespace.lock"
)

// managedFolders are the folders of a data directory in which a node deletes or rewrites what it finds.
var managedFolders = []string{storeFolder, snapshotsFolder, "hints", "history", "columns", "spill"}

// resolved returns a path as an absolute one, without symbolic links as far as it exists.
func resolved(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	return path
}

// sameDir reports whether two paths lead to one directory, also through a bind mount.
func sameDir(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)
	return resolved(a) == resolved(b) || errFirst == nil && errSecond == nil && os.SameFile(first, second)
}

// checkNesting refuses a tablespace in a managed folder of the data directory, or of another tablespace.
func checkNesting(data string, configured []Tablespace) error {
	for _, t := range configured {
		for _, outer := range append([]Tablespace{{Default, data}}, configured...) {
			inside, err := filepath.Rel(resolved(outer.Dir), resolved(t.Dir))
			if top, _, _ := strings.Cut(inside, string(filepath.Separator)); err == nil && slices.Contains(managedFolders, top) {
				return fmt.Errorf("tablespace %s is inside %s, where the node deletes files: choose another directory",
					t.Name, filepath.Join(outer.Dir, top))
			}
		}
	}
	return nil
}

// checkNotCopy refuses a tablespace that the original of a copied data directory still has. A data directory that was
// moved, or copied together with its tablespaces, passes.
func checkNotCopy(fs disk.FS, data string, t Tablespace, l label) error {
	if l.Data == "" || sameDir(l.Data, data) {
		return nil
	}
	original, err := readRecord(fs, l.Data)
	has := func(o Tablespace) bool { return sameDir(o.Dir, t.Dir) }
	if err == nil && (original.ID != l.ID || !slices.ContainsFunc(original.Tablespaces, has)) {
		return nil
	}
	return errors.Join(fmt.Errorf("tablespace %s in %s belongs to the data directory %s, and %s is a copy of that. Copy the "+
		"tablespace too, and start a node on the two copies; or, if the copy replaces %[3]s, rename or remove %[3]s",
		t.Name, t.Dir, l.Data, data), err)
}

// locks are released together.
type locks []io.Closer

// Close implements io.Closer.
func (l locks) Close() (err error) {
	for _, lock := range l {
		err = errors.Join(err, lock.Close())
	}
	return err
}

// lock keeps other processes out of a tablespace. It also stops a copy that can't see its original, as in another
// container. A disk on which the lock's file can't be written, such as one that has turned read-only, stays readable.
func (t Tablespace) lock(fs disk.FS) (io.Closer, error) {
	lock, err := fs.Lock(fs.PathJoin(t.Dir, lockFile))
	if _, unwritable := errors.AsType[*os.PathError](err); unwritable {
		return locks{}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("another node is using %s, and each node requires a directory of its own: %w", t.Dir, err)
	}
	return lock, nil
}

// Lock implements vfs.FS. The lock of the store covers all tablespaces.
func (f *FS) Lock(name string) (io.Closer, error) {
	lock, err := f.FS.Lock(name)
	if err != nil || filepath.Clean(name) != filepath.Join(f.all[0].Dir, storeFolder, storeLock) {
		return lock, err
	}
	held := locks{lock}
	for _, t := range f.Tablespaces() {
		if lock, err = t.lock(f.FS); err != nil {
			return nil, errors.Join(err, held.Close())
		}
		held = append(held, lock)
	}
	return held, nil
}

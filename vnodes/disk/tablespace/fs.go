// Package tablespace lets a node keep SSTables in further directories, usually on other disks. It may import vnodes/disk.
// Start reading at FS; Attach checks the directories when a node starts.
package tablespace

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
)

// Default names the data directory among the tablespaces.
const Default = "default"

// The folders of the data directory that have SSTables. Each tablespace has folders of the same names.
const (
	storeFolder     = "store"
	snapshotsFolder = "snapshots"
	// DamagedFolder has the stores that a node has set aside.
	DamagedFolder = "damaged"
)

// Tablespace is a named directory.
type Tablespace struct {
	Name string `json:"name"`
	Dir  string `json:"dir"`
}

// Folders returns the paths under which a tablespace has SSTables.
func (t Tablespace) Folders() []string {
	return []string{filepath.Join(t.Dir, storeFolder), filepath.Join(t.Dir, snapshotsFolder)}
}

// FS shows the SSTables of all tablespaces as if they were in the data directory: DATA/store/000012.sst may really be
// COLD/store/000012.sst. Pebble, snapshots, backups and scrub therefore know only one directory. Nothing records where a
// file is, other than the file itself.
//
// Invariants:
//  1. Only SSTables are in tablespaces. They never change once they are written, so two copies of one are equal.
//  2. A move makes its copy durable before it removes the original. A crash may leave both, but never neither.
//  3. A hard link is made in the tablespace that has the file, so a snapshot copies nothing.
type FS struct {
	vfs.FS
	all []Tablespace // the data directory first

	// moving is held exclusively while a move removes its original, and shared by all that look for an SSTable.
	moving sync.RWMutex

	mu   sync.Mutex
	open map[string][]*openFile // by path in the data directory
}

// Over returns fs with the given tablespaces of a data directory, which Attach has checked. Without any it returns fs.
func Over(fs disk.FS, data string, attached []Tablespace) disk.FS {
	if len(attached) == 0 {
		return fs
	}
	return &FS{FS: fs, all: append([]Tablespace{{Default, data}}, attached...), open: map[string][]*openFile{}}
}

// Tablespaces returns the tablespaces other than the data directory.
func (f *FS) Tablespaces() []Tablespace { return f.all[1:] }

// CheckPresent returns an error if a tablespace has lost its label, as when its disk is unmounted under a running node.
// It would otherwise look empty.
func (f *FS) CheckPresent(dir string) error {
	if _, err := f.FS.Stat(f.PathJoin(dir, labelFile)); err != nil {
		return fmt.Errorf("its files are out of reach, so reads and backups may fail; mount its disk again: %w", err)
	}
	return nil
}

// Unwrap implements vfs.FS.
func (f *FS) Unwrap() vfs.FS { return f.FS }

// isSSTable also accepts blob files, which this package treats as SSTables.
func isSSTable(name string) bool {
	return strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".blob")
}

// places returns what a path of the data directory is called in each tablespace, in the order of f.all. A path outside
// the folders with SSTables has only itself.
func (f *FS) places(name string) []string {
	paths := []string{name}
	inside, err := filepath.Rel(f.all[0].Dir, name)
	top, _, _ := strings.Cut(inside, string(filepath.Separator))
	if err != nil || top != storeFolder && top != snapshotsFolder && top != DamagedFolder {
		return paths
	}
	for _, t := range f.Tablespaces() {
		paths = append(paths, f.PathJoin(t.Dir, inside))
	}
	return paths
}

// place returns what a path of the data directory is called in a tablespace.
func (f *FS) place(tablespace, name string) (string, error) {
	paths := f.places(name)
	i := slices.IndexFunc(f.all, func(t Tablespace) bool { return t.Name == tablespace })
	if i < 0 || i >= len(paths) {
		return "", fmt.Errorf("tablespace %s cannot hold %s", tablespace, name)
	}
	return paths[i], nil
}

// find returns the index and the path of the tablespace that has an SSTable. REQUIRES: moving is held.
func (f *FS) find(name string) (int, string, error) {
	for i, path := range f.places(name) {
		if _, err := f.FS.Stat(path); !errors.Is(err, os.ErrNotExist) {
			return i, path, err
		}
	}
	return 0, name, nil // the caller's own attempt reports that it is missing
}

// Path returns where an SSTable really is, for messages.
func (f *FS) Path(name string) string {
	f.moving.RLock()
	defer f.moving.RUnlock()
	_, path, _ := f.find(name) // a path that can't be examined is still the best answer
	return path
}

// Stat implements vfs.FS.
func (f *FS) Stat(name string) (vfs.FileInfo, error) {
	if !isSSTable(name) {
		return f.FS.Stat(name)
	}
	f.moving.RLock()
	defer f.moving.RUnlock()
	_, path, err := f.find(name)
	if err != nil {
		return nil, err
	}
	return f.FS.Stat(path)
}

// CreateIn is Create for a new SSTable in a tablespace. The file's name is durable when it returns, so that a sync of the
// store's directory, which writes may wait for, never touches a slower disk.
func (f *FS) CreateIn(tablespace, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	path, err := f.place(tablespace, name)
	if err != nil {
		return nil, err
	}
	file, err := f.Create(path, c)
	if err != nil {
		return nil, err
	}
	if err := disk.SyncDir(f.FS, f.PathDir(path)); err != nil {
		return nil, errors.Join(err, file.Close(), f.FS.Remove(path))
	}
	return file, nil
}

// Link implements vfs.FS. The link is durable once its directory was synced.
func (f *FS) Link(oldname, newname string) error {
	if !isSSTable(oldname) {
		return f.FS.Link(oldname, newname)
	}
	f.moving.RLock()
	defer f.moving.RUnlock()
	i, from, err := f.find(oldname)
	if err != nil {
		return err
	}
	to, err := f.place(f.all[i].Name, newname)
	if err == nil && i > 0 {
		err = disk.MakeDir(f.FS, f.PathDir(to))
	}
	if err != nil {
		return err
	}
	return f.FS.Link(from, to)
}

// Remove implements vfs.FS.
func (f *FS) Remove(name string) error {
	if !isSSTable(name) {
		return f.FS.Remove(name)
	}
	f.moving.RLock()
	defer f.moving.RUnlock()
	var result error = &os.PathError{Op: "remove", Path: name, Err: os.ErrNotExist}
	for _, path := range f.places(name) {
		if err := f.FS.Remove(path); err == nil {
			result = nil
		} else if !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return result
}

// RemoveAll implements vfs.FS. The data directory's part goes last, so that a crash leaves nothing that List doesn't show.
func (f *FS) RemoveAll(name string) error {
	for _, path := range f.places(name)[1:] {
		if _, err := f.FS.Stat(path); errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err := errors.Join(f.FS.RemoveAll(path), disk.SyncDir(f.FS, f.PathDir(path))); err != nil {
			return err
		}
	}
	return f.FS.RemoveAll(name)
}

// List implements vfs.FS.
func (f *FS) List(dir string) ([]string, error) {
	f.moving.RLock()
	defer f.moving.RUnlock()
	names, err := f.FS.List(dir)
	if err != nil {
		return nil, err
	}
	for _, path := range f.places(dir)[1:] {
		more, err := sstablesIn(f.FS, path)
		if err != nil {
			return nil, err
		}
		names = append(names, more...)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// sstablesIn lists the SSTables of a directory, which need not exist.
func sstablesIn(fs disk.FS, dir string) ([]string, error) {
	names, err := fs.List(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	return slices.DeleteFunc(names, func(name string) bool { return !isSSTable(name) }), err
}

// Locate returns the tablespace of each SSTable of a directory, by the file's name.
func (f *FS) Locate(dir string) (map[string]string, error) {
	f.moving.RLock()
	defer f.moving.RUnlock()
	found := map[string]string{}
	for i, path := range slices.Backward(f.places(dir)) { // of two copies the first counts, as in find
		names, err := sstablesIn(f.FS, path)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			found[name] = f.all[i].Name
		}
	}
	return found, nil
}

// OpenDir implements vfs.FS. The sync of a snapshot's directory covers its links in all tablespaces.
func (f *FS) OpenDir(name string) (vfs.File, error) {
	dir, err := f.FS.OpenDir(name)
	if err != nil || filepath.Clean(name) == filepath.Join(f.all[0].Dir, storeFolder) {
		return dir, err
	}
	return &openDir{dir, f.FS, f.places(name)[1:]}, nil
}

type openDir struct {
	vfs.File
	fs     disk.FS
	others []string
}

// Sync implements vfs.File.
func (d *openDir) Sync() error {
	for _, path := range d.others {
		if err := disk.SyncDir(d.fs, path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return d.File.Sync()
}

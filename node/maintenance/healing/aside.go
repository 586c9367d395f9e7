package healing

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
)

const (
	// AsideFolder has the stores that a node has set aside, in the data directory and in each tablespace.
	AsideFolder = tablespace.DamagedFolder
	// asideName is the layout of the time that names such a store's folder.
	asideName   = "20060102T150405.000Z"
	storeFolder = "store"
)

// stage is how far a node has come with a store that it gives up. The record has each stage before its work begins.
type stage string

const (
	moving      stage = "moving"       // a part of the store may still be in its old place
	handingOver stage = "handing_over" // the store may have the only copy of a write
	handedOver  stage = "handed_over"  // the store stays until its space is needed, or the next store is handed over
	deleted     stage = "deleted"      // a crash may have left some files
)

// asideStore is the record of a store that was set aside.
type asideStore struct {
	Name  string `json:"name"` // of its folder in AsideFolder
	Stage stage  `json:"stage"`
	// Incomplete says why rows in sound blocks may not have been handed over.
	Incomplete string `json:"incomplete,omitempty"`
}

// isValid is false of a name that damage to the record has changed. Such a name must never be used as a path.
func (s asideStore) isValid() bool {
	_, err := time.Parse(asideName, s.Name)
	return err == nil
}

// storesAt returns the stores at a stage, oldest first.
func (d *Directory) storesAt(at stage) []asideStore {
	other := func(s asideStore) bool { return s.Stage != at || !s.isValid() }
	return slices.DeleteFunc(slices.Clone(d.record.get().Aside), other)
}

// presentAt is storesAt without the stores whose folders are gone.
func (d *Directory) presentAt(at stage) []asideStore {
	names := d.asideNames()
	return slices.DeleteFunc(d.storesAt(at), func(s asideStore) bool { return !slices.Contains(names, s.Name) })
}

// advance records a store's next stage.
func (d *Directory) advance(s asideStore, to stage) error {
	s.Stage = to
	return d.record.update(func(r *record) {
		r.Aside = slices.DeleteFunc(slices.Clone(r.Aside), func(o asideStore) bool { return o.Name == s.Name })
		r.Aside = append(r.Aside, s)
	})
}

// pathOf returns a store's folder in the data directory.
func (d *Directory) pathOf(s asideStore) string {
	return filepath.Join(d.config.Data, AsideFolder, s.Name)
}

// asideNames returns the names in AsideFolder, oldest first.
func (d *Directory) asideNames() []string {
	names, _ := d.record.fs.List(filepath.Join(d.config.Data, AsideFolder)) // usually there is no such folder
	slices.Sort(names)
	return names
}

// NeededFolders returns the folders of the set-aside stores that the node has yet to read, relative to the data
// directory. A key rotation must include them.
func (d *Directory) NeededFolders() (folders []string) {
	for _, s := range d.storesAt(handingOver) {
		folders = append(folders, filepath.Join(AsideFolder, s.Name))
	}
	return folders
}

// setAside moves the store out of the way. Hints and snapshots stay: hints may be the only copy of a write, and the new
// node delivers them.
func (d *Directory) setAside() error {
	err := d.record.update(func(r *record) {
		r.Incidents = append(r.recent(d.now()), incident{Time: d.now(), Replaced: true})
	})
	if err := errors.Join(err, d.CheckLimit()); err != nil {
		return err
	}
	names := d.asideNames()
	err = d.record.update(func(r *record) {
		r.Replacing, r.Damaged = true, false
		r.Aside = slices.DeleteFunc(slices.Clone(r.Aside), func(s asideStore) bool { return !slices.Contains(names, s.Name) })
		r.Aside = append(r.Aside, asideStore{Name: d.now().UTC().Format(asideName), Stage: moving})
	})
	if err != nil {
		return err
	}
	return d.Resume()
}

// Resume finishes the move or the deletion of a store. Call it before anything else uses the data directory.
func (d *Directory) Resume() error {
	names, _ := keptFolders(d.asideNames())
	if r := d.record.get(); r.Replacing && len(r.Aside) == 0 && len(names) > 0 {
		return d.advance(asideStore{Name: names[len(names)-1]}, handingOver) // release 0.7 began the replacement
	}
	for _, s := range d.storesAt(moving) {
		if err := d.onEachDisk(s, moveStore); err != nil {
			return fmt.Errorf("set the damaged store aside: %w", err)
		}
		if err := d.advance(s, handingOver); err != nil {
			return err
		}
		d.logger.Warn("the damaged store was set aside; the node now hands its readable rows to the other replicas, "+
			"and then replaces itself", "kept_in", d.pathOf(s))
	}
	if err := d.removeDeleted(); err != nil {
		d.logger.Warn("cannot finish the deletion of a damaged store", "why", err)
	}
	return nil
}

// onEachDisk calls do for each tablespace and then for the data directory, with a store's folder there.
func (d *Directory) onEachDisk(s asideStore, do func(fs disk.FS, dir, aside string) error) error {
	tablespaces, err := tablespace.Recorded(d.record.fs, d.config.Data) // it refuses a disk that is not mounted
	if err != nil {
		return err
	}
	for _, t := range append(tablespaces, tablespace.Tablespace{Dir: d.config.Data}) {
		if err := do(d.record.fs, t.Dir, filepath.Join(t.Dir, AsideFolder, s.Name)); err != nil {
			return err
		}
	}
	return nil
}

// moveStore moves the store of a data directory or a tablespace, with the checkpoints of its cuts.
func moveStore(fs disk.FS, from, to string) error {
	var paths []string
	snapshots, _ := fs.List(filepath.Join(from, "snapshots")) // there may be none
	for _, name := range snapshots {
		if strings.HasPrefix(name, integrity.SalvagePrefix) {
			paths = append(paths, filepath.Join(from, "snapshots", name))
		}
	}
	if err := disk.MakeDir(fs, to); err != nil {
		return err
	}
	for _, path := range append(paths, filepath.Join(from, storeFolder)) {
		target := filepath.Join(to, filepath.Base(path))
		if err := fs.Rename(path, target); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		if err := errors.Join(disk.SyncDir(fs, to), disk.SyncDir(fs, filepath.Dir(path))); err != nil {
			return err
		}
	}
	return nil
}

// removeDeleted removes the files of the stores that the record calls deleted.
func (d *Directory) removeDeleted() (failed error) {
	remove := func(fs disk.FS, _, aside string) error {
		if _, err := fs.Stat(aside); errors.Is(err, os.ErrNotExist) {
			return nil
		}
		return errors.Join(fs.RemoveAll(aside), disk.SyncDir(fs, filepath.Dir(aside)))
	}
	for _, s := range d.presentAt(deleted) {
		failed = errors.Join(failed, d.onEachDisk(s, remove))
	}
	return failed
}

package snapshot

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
)

// markPath returns the path of the empty file that exists while a snapshot is taken or deleted. It distinguishes what a
// crash has left from a snapshot that has lost its metadata, whose SSTables may be the only copy of a dropped table.
func (h *Shelf) markPath(name string) string { return h.FS.PathJoin(h.Dir, name+"~") }

func (h *Shelf) markUnfinished(name string) error {
	if err := disk.MakeDir(h.FS, h.Dir); err != nil {
		return err
	}
	f, err := h.FS.Create(h.markPath(name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), disk.SyncDir(h.FS, h.Dir))
}

func (h *Shelf) unmark(name string) error {
	err := h.FS.Remove(h.markPath(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, disk.SyncDir(h.FS, h.Dir))
}

// removeUnfinished deletes a snapshot without metadata if a crash has left it, and otherwise reports it.
func (h *Shelf) removeUnfinished(name string) error {
	dir := h.FS.PathJoin(h.Dir, name)
	if _, err := h.FS.Stat(h.markPath(name)); err != nil {
		return fmt.Errorf("%s is missing, so the snapshot cannot be used or expire; if you don't need its files, "+
			"delete snapshots/%s in the data directory and in each tablespace", h.FS.PathJoin(dir, description), name)
	}
	return h.remove(name)
}

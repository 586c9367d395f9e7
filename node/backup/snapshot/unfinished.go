package snapshot

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/nodedb/nodedb/vnodes/disk"
)

// markPath returns the path of the empty file that exists while a snapshot is taken or deleted, or is not synced.
// It distinguishes what a crash has left from a snapshot that has lost its metadata, whose SSTables may be the only
// copy of a dropped table.
func (h *Shelf) markPath(name string) string { return h.FS.PathJoin(h.Dir, name+"~") }

func (h *Shelf) isMarked(name string) bool {
	_, err := h.FS.Stat(h.markPath(name))
	return err == nil
}

func (h *Shelf) markUnfinished(name string, sync bool) error {
	if err := disk.MakeDir(h.FS, h.Dir); err != nil {
		return err
	}
	if err := h.writeFile(h.markPath(name), nil, false); err != nil || !sync {
		return err
	}
	return disk.SyncDir(h.FS, h.Dir)
}

func (h *Shelf) unmark(name string, sync bool) error {
	err := h.FS.Remove(h.markPath(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || !sync {
		return err
	}
	return disk.SyncDir(h.FS, h.Dir)
}

// removeUnfinished deletes a snapshot without metadata if a crash has left it, and otherwise reports it.
func (h *Shelf) removeUnfinished(name string) error {
	dir := h.FS.PathJoin(h.Dir, name)
	if !h.isMarked(name) {
		return fmt.Errorf("%s is missing, so the snapshot cannot be used or expire; if you don't need its files, "+
			"delete snapshots/%s in the data directory and in each tablespace", h.FS.PathJoin(dir, description), name)
	}
	return h.remove(name)
}

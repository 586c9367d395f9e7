package storage

import (
	"context"
	"errors"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// OpenRemains opens a damaged store that will never serve again, for reads of the rows in its sound blocks. It removes
// the damage from the directory, so the rows may include deleted ones. The caller names the tables to read and defines
// the series tables among them, because the store's own entries about them may be lost.
func OpenRemains(
	ctx context.Context, fs disk.FS, dir string, tables []row.StorageID, definitions map[row.StorageID]series.Definition,
) (*Engine, error) {
	return openRemains(ctx, fs, dir, tables, definitions, everyEntry, func([]Damage) error { return nil })
}

// openRemains is OpenRemains that passes the damage of rows to found, before it is forgotten.
func openRemains(
	ctx context.Context, fs disk.FS, dir string, tables []row.StorageID, definitions map[row.StorageID]series.Definition,
	needed entryFilter, found func([]Damage) error,
) (*Engine, error) {
	o := Options{FS: fs, Dir: dir, CacheBytes: minCacheBytes, RowBytes: 1}
	finish := func(e *Engine, r Rescued) error {
		// A store reads the newest points of a series table only when it opens.
		if err := e.DefineSeries(definitions); err != nil || len(r.Files) == 0 {
			return err
		}
		var lost Damage
		for _, f := range r.Files {
			for _, id := range tables {
				lost.Missing = append(lost.Missing, e.Integrity.LostSpans(f, id)...)
			}
		}
		return found([]Damage{lost})
	}
	if _, err := Rescue(ctx, o, RescueOptions{Finish: finish}); err != nil {
		return nil, err
	}
	e, err := openReadable(ctx, o, needed, found)
	if err != nil {
		return nil, err
	}
	kinds := map[row.StorageID]TableKind{}
	for _, id := range tables {
		kinds[id] = OnDisk
	}
	if err := e.SetTables(kinds, keys.MaxStorageID); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return e, nil
}

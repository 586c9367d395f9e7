package storage

import (
	"context"
	"errors"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
)

// OpenRemains opens a damaged store that will never serve again, for reads of the rows in its sound blocks. It removes
// the damage from the directory, so the rows may include deleted ones. The caller names the tables to read and defines
// the series tables among them, because the store's own entries about them may be lost.
func OpenRemains(
	ctx context.Context, fs disk.FS, dir string, tables []row.StorageID, definitions map[row.StorageID]series.Definition,
) (*Engine, error) {
	o := Options{FS: fs, Dir: dir, CacheBytes: minCacheBytes, RowBytes: 1}
	if _, err := Rescue(ctx, o, RescueOptions{}); err != nil {
		return nil, err
	}
	e, err := OpenToScrub(o)
	if err != nil {
		return nil, err
	}
	// A store reads the newest points of a series table only when it opens.
	if err := errors.Join(e.DefineSeries(definitions), e.Close()); err != nil {
		return nil, err
	}
	if e, err = openReadable(ctx, o, func([]Damage) error { return nil }); err != nil {
		return nil, err
	}
	kinds := map[row.StorageID]TableKind{}
	for _, id := range tables {
		kinds[id] = OnDisk
	}
	if err := e.SetTables(kinds, maxStorageID); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return e, nil
}

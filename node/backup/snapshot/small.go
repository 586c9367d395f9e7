package snapshot

import (
	"context"
	"errors"
	"hash/crc32"
	"io"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A checkpoint costs a flush, and keeps every SSTable that its tables share with others. So the snapshot of small tables
// is an empty store, with their rows in its CommitsFile. Backups read it like any other snapshot.

const (
	// smallBytes bounds the rows that a snapshot copies instead of linking their files.
	smallBytes = 256 << 10
	// youngPeriods is for how many expiry periods a new or truncated table counts as young.
	youngPeriods = 10
)

// readSmall returns all rows of some tables as mutations. It fails if they are not small, or can't be read.
func (k *Keeper) readSmall(ctx context.Context, tables []*schema.Table) (rows []byte, small bool) {
	for _, t := range tables {
		if t.Series != nil || len(rows) >= smallBytes {
			return nil, false
		}
		spec := &storeapi.ReadSpec{
			Storage: t.Storage, Range: vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken},
			Now: k.Clock.Seconds(), ByteLimit: smallBytes - len(rows),
		}
		page, err := k.Store.Read(ctx, spec, nil)
		if err != nil {
			return nil, false
		}
		mutations, stop, err := row.PageMutations(t.Storage, page)
		if err != nil || stop != nil {
			return nil, false
		}
		for i := range mutations {
			rows = mutations[i].Append(rows)
		}
	}
	return rows, true
}

// takeRows is Take for the result of readSmall, which it may change. It syncs nothing if s is Young.
func (h *Shelf) takeRows(s *Snapshot, st *metalog.State, tables []*schema.Table, rows []byte) error {
	return h.put(s, st, tables, func(dir string) (_ map[string]uint32, err error) {
		if h.empty == nil {
			if h.empty, err = emptyStore(); err != nil {
				return nil, err
			}
		}
		if err := h.FS.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
		for _, f := range h.empty {
			path := h.FS.PathJoin(dir, f.name)
			if s.Young && h.lastYoung != "" && h.FS.Link(h.FS.PathJoin(h.lastYoung, f.name), path) == nil {
				continue // a link costs less than a file
			}
			if err := h.writeFile(path, slices.Clone(f.content), !s.Young); err != nil {
				return nil, err
			}
		}
		if s.Young {
			h.lastYoung = dir
		}
		sums := map[string]uint32{CommitsFile: crc32.ChecksumIEEE(rows)}
		return sums, h.writeFile(h.FS.PathJoin(dir, CommitsFile), rows, !s.Young)
	})
}

// storeFile is a file of the empty store.
type storeFile struct {
	name    string
	content []byte
}

// emptyStore returns the files of a checkpoint that has no table.
func emptyStore() (files []storeFile, err error) {
	const dir = "/checkpoint"
	fs := disk.Memory()
	store, err := storage.Open(core.Options{
		FS: fs, Dir: "/store", Still: true, CacheBytes: logCacheBytes, RowBytes: -1, Fatal: func(error) {},
	})
	if err != nil {
		return nil, err
	}
	// Without a flush of some entry, Pebble gives a checkpoint an empty manifest.
	err = errors.Join(store.PutSystem(storeapi.Pair{Key: "snapshot/empty"}), store.Flush(context.Background()))
	if err := errors.Join(err, store.Checkpoint(dir, nil), store.Close()); err != nil {
		return nil, err
	}
	names, err := fs.List(dir)
	for _, name := range slices.Sorted(slices.Values(names)) {
		f, err := fs.Open(fs.PathJoin(dir, name))
		if err != nil {
			return nil, err
		}
		content, err := io.ReadAll(f)
		if err := errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
		files = append(files, storeFile{name, content})
	}
	return files, err
}

// ages tells which tables got their storage in the last minutes, as those of a test suite did. Safe for concurrent use.
type ages struct {
	mu      sync.Mutex
	highest []row.StorageID // the catalog's, at each of the last expiry periods, the oldest first
}

// begin counts the tables up to a storage id as old, unless it was called before.
func (a *ages) begin(highest row.StorageID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.highest == nil {
		a.highest = []row.StorageID{highest}
	}
}

// pass notes the end of an expiry period.
func (a *ages) pass(highest row.StorageID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.highest = append(a.highest, highest)
	a.highest = a.highest[max(0, len(a.highest)-youngPeriods):]
}

// isOld reports whether a table is not young. REQUIRES: begin was called.
func (a *ages) isOld(t *schema.Table) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return t.Storage <= a.highest[0]
}

package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
)

// DROP and cdc = false delete a change log, whose last changes are in no archive yet. So each node keeps its part of the
// log in a snapshot, for as long as the log would have kept them. The next archive run reads them from there.

// logCacheBytes is the block cache of a snapshot that is being read.
const logCacheBytes = 8 << 20

// LosingLogs returns the tables whose change logs the next catalog deletes, and the nodes keep in a snapshot.
func LosingLogs(c, next *schema.Catalog) []*schema.Table {
	return slices.DeleteFunc(replaced(c, next), func(t *schema.Table) bool {
		if t.Log == nil || !allowsAutoSnapshot(t) {
			return true
		}
		_, stays := next.TableByStorage(t.Log.Storage)
		return stays
	})
}

// replaced returns the tables of users that the next catalog has altered, truncated or dropped.
func replaced(c, next *schema.Catalog) []*schema.Table {
	return slices.DeleteFunc(c.ReplacedIn(next), func(t *schema.Table) bool {
		return schema.IsTransient(t.Keyspace) || c.Keyspaces[t.Keyspace].Draft != nil
	})
}

// KeepLogs snapshots the change logs that the next state deletes, even without auto_snapshot. st is the state applied
// last, or nil; the caller is about to apply next.
func (k *Keeper) KeepLogs(st, next *metalog.State) {
	if st == nil || st.Catalog == next.Catalog {
		return
	}
	tables := LosingLogs(st.Catalog, next.Catalog)
	if len(tables) == 0 {
		return
	}
	s := &Snapshot{Name: fmt.Sprintf("log-%s-%d", tables[0].Keyspace, tables[0].Log.Storage)}
	var hidden []*schema.Table
	var ttl time.Duration
	for _, t := range tables {
		log, _ := st.Catalog.TableByStorage(t.Log.Storage)
		hidden, s.Logs = append(hidden, log), append(s.Logs, uint32(log.Storage))
		ttl = max(ttl, time.Duration(t.Log.TTL)*time.Second)
	}
	if most := time.Duration(k.Cluster.Config().AutoSnapshotTTL); most > 0 {
		ttl = min(ttl, most)
	}
	ctx, cancel := context.WithTimeout(context.Background(), autoSnapshotTimeout)
	defer cancel()
	flushed, err := k.Store.Integrity.FlushForCheckpoint(ctx)
	if err == nil {
		_, err = k.shelve(st, s, ttl, hidden, flushed)
	}
	if err != nil {
		k.Logger.Error("cannot keep a deleted change log in a snapshot; its last changes may not be archived", "name", s.Name, "why", err)
		return
	}
	k.Logger.Info("kept a deleted change log in a snapshot, for the next archive run", "name", s.Name, "for", ttl)
}

// HasLogs reports whether a snapshot keeps a deleted change log.
func (h *Shelf) HasLogs() bool {
	all, _ := h.List() // those that can be read
	return slices.ContainsFunc(all, func(s Snapshot) bool { return len(s.Logs) > 0 })
}

// ReadLogs opens a snapshot of deleted change logs as a store, and calls read with it. Opening changes the snapshot's
// files, so other snapshots, of which backups are made, are refused.
func (h *Shelf) ReadLogs(name string, read func(*Snapshot, *metalog.State, *storage.Engine) error) (err error) {
	h.changing.Lock()
	defer h.changing.Unlock()
	s, err := h.read(name)
	if err != nil {
		return err
	}
	if len(s.Logs) == 0 {
		return fmt.Errorf("%w %s has no deleted change log", ErrInvalid, name)
	}
	st, err := metalog.DecodeState(s.State)
	if err != nil {
		return fmt.Errorf("reading the metadata of snapshot %s: %w", name, err)
	}
	store, err := storage.Open(core.Options{
		FS: h.FS, Dir: h.FS.PathJoin(h.Dir, name), Still: true, CacheBytes: logCacheBytes, RowBytes: -1,
		Fatal: func(error) {}, // reads fail with the reason
	})
	if err != nil {
		return fmt.Errorf("opening snapshot %s: %w", name, err)
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	kinds := map[row.StorageID]core.TableKind{}
	for _, log := range s.Logs {
		kinds[row.StorageID(log)] = core.OnDisk
	}
	if err := store.SetTables(kinds, st.Catalog.Highest); err != nil {
		return err
	}
	return read(&s, st, store)
}

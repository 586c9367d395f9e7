package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Flush returns once all that was written before is in SSTables.
func (e *Engine) Flush(ctx context.Context) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	defer e.flushing.hurry()()
	flushed, err := e.db.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-flushed:
		return e.verdict(nil)
	case <-ctx.Done():
		return fmt.Errorf("storage: flush: %w", ctx.Err())
	}
}

// CompactTable merges all SSTables of a table, and gives them its codec.
// A series table is settled first, and blob files lose all deleted rows.
func (e *Engine) CompactTable(ctx context.Context, id row.StorageID) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	if err := e.space.admitFreeing(eighthsToCompact); err != nil {
		return err
	}
	if s := e.series.All()[id]; s != nil {
		if err := errors.Join(e.series.Pack(ctx, s, true), e.series.DropWindows(ctx, s)); err != nil {
			return err
		}
	}
	if tables := e.tables.Load(); tables.inBlobs[id] && tables.kinds.get(id) != nil {
		if err := e.space.admit(); err != nil && !e.blobs.compactsInReserve(id) {
			return err
		}
		return e.blobs.reclaim(ctx, tables.kinds.get(id), 0)
	}
	if e.space.hasEighths(eighthsToRetry) {
		e.compactor.resumesAt.Store(0) // another process may have taken the space that a piece seemed to lose
	}
	lower, upper := keys.TableSpan(id)
	if err := e.compactor.compact(ctx, lower, upper); err != nil {
		return err
	}
	// Pebble has only moved the files that overlap no other. On a full disk, they keep their codec.
	if err := e.compression.recompress(ctx, id); err != nil && !errors.Is(err, storeapi.ErrDiskFull) {
		return err
	}
	if e.format.Load() < rowBlobFormat {
		return nil
	}
	return e.blobs.rewriter.rewriteTable(ctx, id)
}

// Checkpoint makes a new directory, outside the store's, a store that Open opens: hard links to the SSTables of some tables. It has all writes up to one moment, no
// earlier than the last Flush, and none after it. What it holds of other tables is incomplete, and Trim removes it.
func (e *Engine) Checkpoint(dir string, tables []row.StorageID) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	var whole []Span
	for _, id := range tables {
		whole = append(whole, wholeTable(id))
	}
	return e.checkpoint(dir, whole)
}

// systemBounds divides the keys of system entries into spans, of which every second is one of storeapi.PrivateEntries.
// No SSTable that this release writes crosses a bound.
var systemBounds = func() [][]byte {
	lower, upper := keys.TableSpan(0)
	bounds := [][]byte{lower}
	for _, prefix := range storeapi.PrivateEntries {
		private := entriesWith(keys.SpaceSystem, prefix)
		bounds = append(bounds, private.Start, private.End)
	}
	return append(bounds, upper)
}()

// checkpoint is Checkpoint for parts of tables. It takes all of a series table, whose keys are not in token order.
func (e *Engine) checkpoint(dir string, parts []Span) error {
	var spans []pebble.CheckpointSpan
	for bounds := range slices.Chunk(systemBounds, 2) { // the engine's own entries say which tables have headers
		spans = append(spans, pebble.CheckpointSpan{Start: bounds[0], End: bounds[1]})
	}
	for _, s := range parts {
		if e.series.Has(s.Storage) {
			s = wholeTable(s.Storage)
		}
		spans = append(spans, pebble.CheckpointSpan(s.keys()))
	}
	manifest, synced := e.fs.witness.Manifest()
	name := storefile.ManifestName(manifest)
	if err := e.db.Checkpoint(dir, pebble.WithRestrictToSpans(spans)); err != nil {
		return fmt.Errorf("storage: checkpoint in %s: %w", dir, err)
	}
	// Pebble copies a manifest that was truncated between two records without an error.
	if copied, err := e.fs.Stat(e.fs.PathJoin(dir, name)); err == nil && copied.Size() < synced {
		e.Integrity.Suspect(name)
		return fmt.Errorf("%w: %s has %d bytes, yet %d were synced", storeapi.ErrCorrupt, name, copied.Size(), synced)
	}
	format := formatVersion
	if slices.ContainsFunc(parts, func(s Span) bool { return e.series.Has(s.Storage) }) {
		format = seriesFormat
	}
	if e.blobs.enabled() { // Pebble's format is that of the whole store
		format = int(e.format.Load())
	}
	return errors.Join(e.verdict(nil), writeFormat(e.fs.FS, dir, format))
}

// inCheckpoint reports whether a file lies outside the store's directory: Pebble writes checkpoints through the store's file system.
func (g *guardFS) inCheckpoint(name string) bool {
	return g.opened.Load() && g.PathDir(name) != g.PathJoin(g.e.dir)
}

// createInCheckpoint makes a file whose failure is none of the store's. Logs are left out: one that is copied while it is written looks damaged.
func (g *guardFS) createInCheckpoint(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, ".log") {
		return storefile.BlackHole{}, nil
	}
	return g.FS.Create(name, c)
}

// Backlog is how many compactions run, and how many bytes they are behind.
func (e *Engine) Backlog() (running int64, debt uint64) {
	if e.enter() != nil {
		return 0, 0
	}
	defer e.leave()
	m := e.db.Metrics()
	return m.Compact.NumInProgress, m.Compact.EstimatedDebt
}

// Format is the newest version of the directories that this release writes. Those without series tables or blob files keep version 1.
const Format = rowBlobFormat

package core

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Checkpoint makes a new directory, outside the store's, a store that Open opens: hard links to the SSTables of some tables. It has all writes up to one moment, no
// earlier than the last Flush, and none after it. What it holds of other tables is incomplete, and Trim removes it.
func (e *Store) Checkpoint(dir string, tables []row.StorageID) error {
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	var whole []lostspan.Span
	for _, id := range tables {
		whole = append(whole, lostspan.WholeTable(id))
	}
	return e.CheckpointSpans(dir, whole)
}

// SystemBounds divides the keys of system entries into spans, of which every second is one of storeapi.PrivateEntries.
// No SSTable that this release writes crosses a bound.
var SystemBounds = func() [][]byte {
	lower, upper := keys.TableSpan(0)
	bounds := [][]byte{lower}
	for _, prefix := range storeapi.PrivateEntries {
		private := keys.EntriesWith(keys.SpaceSystem, prefix)
		bounds = append(bounds, private.Start, private.End)
	}
	return append(bounds, upper)
}()

// CheckpointSpans is Checkpoint for parts of tables. It takes all of a series table, whose keys are not in token order.
func (e *Store) CheckpointSpans(dir string, parts []lostspan.Span) error {
	var spans []pebble.CheckpointSpan
	for bounds := range slices.Chunk(SystemBounds, 2) { // the engine's own entries say which tables have headers
		spans = append(spans, pebble.CheckpointSpan{Start: bounds[0], End: bounds[1]})
	}
	for _, s := range parts {
		if e.Series.Has(s.Storage) {
			s = lostspan.WholeTable(s.Storage)
		}
		spans = append(spans, pebble.CheckpointSpan(s.Keys()))
	}
	manifest, synced := e.FS.Witness.Manifest()
	name := storefile.ManifestName(manifest)
	if err := e.DB.Checkpoint(dir, pebble.WithRestrictToSpans(spans)); err != nil {
		return fmt.Errorf("storage: checkpoint in %s: %w", dir, err)
	}
	// Pebble copies a manifest that was truncated between two records without an error.
	if copied, err := e.FS.Stat(e.FS.PathJoin(dir, name)); err == nil && copied.Size() < synced {
		e.Suspects.Report(name, false)
		return fmt.Errorf("%w: %s has %d bytes, yet %d were synced", storeapi.ErrCorrupt, name, copied.Size(), synced)
	}
	format := storefile.FormatVersion
	if slices.ContainsFunc(parts, func(s lostspan.Span) bool { return e.Series.Has(s.Storage) }) {
		format = storefile.SeriesFormat
	}
	if e.HasBlobFormat() { // Pebble's format is that of the whole store
		format = int(e.Format.Load())
	}
	return errors.Join(e.Verdict(nil), storefile.WriteFormat(e.FS.FS, dir, format))
}

// inCheckpoint reports whether a file lies outside the store's directory: Pebble writes checkpoints through the store's file system.
func (g *guardFS) inCheckpoint(name string) bool {
	return g.opened.Load() && g.PathDir(name) != g.PathJoin(g.e.Dir)
}

// createInCheckpoint makes a file whose failure is none of the store's. Logs are left out: one that is copied while it is written looks damaged.
func (g *guardFS) createInCheckpoint(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, ".log") {
		return storefile.BlackHole{}, nil
	}
	return g.FS.Create(name, c)
}

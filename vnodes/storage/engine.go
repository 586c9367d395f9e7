// Package storage keeps one node's rows in Pebble. It assembles the core (package core) and the parts around it.
// Start reading at Engine.
package storage

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/blobfiles"
	"github.com/nodedb/nodedb/vnodes/storage/compression"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/indexing"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/purging"
	"github.com/nodedb/nodedb/vnodes/storage/seriesread"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	"github.com/nodedb/nodedb/vnodes/storage/tablespaces"
	"github.com/nodedb/nodedb/vnodes/storage/transfer"
	"github.com/nodedb/nodedb/vnodes/storage/witness"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Engine is one node's store: the core, and the parts that import it. Safe for concurrent use.
type Engine struct {
	*core.Store
	purging.Sweeper
	transfer.Transfers
	seriesread.Reader

	Indexes     indexing.Indexes
	Integrity   integrity.Integrity
	Tablespaces tablespaces.Tablespaces
	Blobs       blobfiles.Blobs
	Compression compression.Compression
	Dropper     purging.Dropper
}

// Open opens or creates the store and locks the directory.
func Open(o core.Options) (*Engine, error) { return open(o, nil) }

// open is Open, also for the steps of a rescue.
func open(o core.Options, r *integrity.Rescuer) (*Engine, error) {
	s := core.New(&o)
	e := &Engine{Store: s}
	e.Sweeper.Store, e.Transfers.Store, e.Reader.Store, e.Tablespaces.Store = s, s, s, s
	e.Indexes.Init(s)
	e.Integrity.Init(s, &o, openForSalvage)
	e.Blobs.Init(s, &o)
	e.Compression.Init(s, &e.Blobs)
	e.Dropper.Init(s)
	s.Hooks = core.Hooks{
		Indexes: &e.Indexes, Blobs: &e.Blobs, Tablespaces: &e.Tablespaces.Placement,
		Configure: e.configure, TablesChanged: e.tablesChanged, WroteFiles: e.wroteFiles, ReadSamples: e.ReadSamples,
		Inspect: func(p *pebble.Options) (witness.Values, error) { return integrity.Inspect(&o, p, r) },
	}
	if err := s.Open(&o); err != nil {
		return nil, err
	}
	s.Start(&o)
	e.showPebble(o.Metrics)
	e.Indexes.Start(&o)
	e.Tablespaces.Start(&o)
	e.Blobs.Start(&o)
	e.Compression.Start()
	e.Dropper.Start(&o)
	return e, nil
}

// configure implements Hooks.Configure.
func (e *Engine) configure(p *pebble.Options) {
	e.Blobs.Configure(p)
	p.ApplyCompressionSettings(e.Compression.Settings)
	// Rows of one partition share their prefix, yet are no versions of one another: values stay beside their keys.
	p.Experimental.SpanPolicyFunc = func(start []byte) (_ pebble.SpanPolicy, end []byte, _ error) {
		tables := e.Tables.Load()
		values, end := e.Blobs.BlobSpan(tables, start, e.Tablespaces.Span(start, e.Compression.Span(tables, start)))
		end = e.Integrity.Span(start, end)
		return pebble.SpanPolicy{DisableValueSeparationBySuffix: true, ValueStoragePolicy: values}, end, nil
	}
}

// tablesChanged implements Hooks.TablesChanged.
func (e *Engine) tablesChanged(old, next *core.TableSet, change *core.TableChange) {
	e.Indexes.Build()
	e.Compression.Follow(old, next, change.Tables)
	e.Blobs.Follow(old, next)
	e.Dropper.Follow(old, next, change)
}

// wroteFiles implements Hooks.WroteFiles.
func (e *Engine) wroteFiles(flush bool) {
	e.Compression.Ended()
	e.Tablespaces.Ended()
	e.Blobs.End(flush)
	if flush {
		e.Dropper.AfterFlush()
	}
}

// AllowRowBlobs lets ordinary tables have blob files. The first such table raises the store's format, so call it only
// once no release without blob files can come back.
func (e *Engine) AllowRowBlobs() { e.Blobs.Allow() }

// CompactTable merges all SSTables of a table, and gives them its codec.
// A series table is settled first, and blob files lose all deleted rows.
func (e *Engine) CompactTable(ctx context.Context, id row.StorageID) error {
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	if err := e.Space.AdmitFreeing(space.EighthsToCompact); err != nil {
		return err
	}
	if s := e.Series.All()[id]; s != nil {
		if err := errors.Join(e.Series.Pack(ctx, s, true), e.Series.DropWindows(ctx, s)); err != nil {
			return err
		}
	}
	if tables := e.Tables.Load(); tables.InBlobs[id] && tables.Get(id) != nil {
		return e.Blobs.CompactChunks(ctx, tables.Get(id))
	}
	if e.Space.HasEighths(space.EighthsToRetry) {
		e.Compactor.ResumesAt.Store(0) // another process may have taken the space that a piece seemed to lose
	}
	lower, upper := keys.TableSpan(id)
	if err := e.Compactor.Compact(ctx, lower, upper); err != nil {
		return err
	}
	// Pebble has only moved the files that overlap no other. On a full disk, they keep their codec.
	if err := e.Compression.Recompress(ctx, id); err != nil && !errors.Is(err, storeapi.ErrDiskFull) {
		return err
	}
	return e.Blobs.RewriteTable(ctx, id)
}

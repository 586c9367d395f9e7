// Package storage keeps one node's rows in Pebble. It assembles the core (package core) and the parts around it.
// Start reading at Engine.
package storage

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/witness"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Engine is one node's store: the core, and the parts that import it. Safe for concurrent use.
type Engine struct {
	*Store
	Sweeper
	Transfers
	SeriesReader

	Indexes     Indexes
	Integrity   Integrity
	Tablespaces Tablespaces
	Blobs       blobs
	Compression compression
	Dropper     dropper
}

// Open opens or creates the store and locks the directory.
func Open(o Options) (*Engine, error) { return open(o, nil) }

// open is Open, also for the steps of a rescue.
func open(o Options, r *rescue) (*Engine, error) {
	s := newStore(&o)
	e := &Engine{Store: s, Sweeper: Sweeper{s}, Transfers: Transfers{s}, SeriesReader: SeriesReader{s}}
	e.Indexes.init(s)
	e.Integrity.init(s, &o, openForSalvage)
	e.Tablespaces.Store = s
	e.Blobs.init(s, &o)
	e.Compression.init(s, &e.Blobs)
	e.Dropper.init(s)
	s.hooks = Hooks{
		Indexes: &e.Indexes, Blobs: &e.Blobs, Tablespaces: &e.Tablespaces.placement,
		Configure: e.configure, TablesChanged: e.tablesChanged, WroteFiles: e.wroteFiles, ReadSamples: e.readSamples,
		Inspect: func(p *pebble.Options) (witness.Values, error) { return inspect(&o, p, r) },
	}
	if err := s.open(&o); err != nil {
		return nil, err
	}
	s.start(&o)
	e.showPebble(o.Metrics)
	e.Indexes.start(&o)
	e.Tablespaces.start(&o)
	e.Blobs.start(&o)
	e.Compression.start()
	e.Dropper.start(&o)
	return e, nil
}

// configure implements Hooks.Configure.
func (e *Engine) configure(p *pebble.Options) {
	e.Blobs.configure(p)
	p.ApplyCompressionSettings(e.Compression.settings)
	// Rows of one partition share their prefix, yet are no versions of one another: values stay beside their keys.
	p.Experimental.SpanPolicyFunc = func(start []byte) (_ pebble.SpanPolicy, end []byte, _ error) {
		tables := e.tables.Load()
		values, end := e.Blobs.blobSpan(tables, start, e.Tablespaces.span(start, e.Compression.span(tables, start)))
		return pebble.SpanPolicy{DisableValueSeparationBySuffix: true, ValueStoragePolicy: values}, e.Integrity.span(start, end), nil
	}
}

// tablesChanged implements Hooks.TablesChanged.
func (e *Engine) tablesChanged(old, next *tableSet, change *TableChange) {
	e.Indexes.Build()
	e.Compression.follow(old, next, change.Tables)
	e.Blobs.follow(old, next)
	e.Dropper.follow(old, next, change)
}

// wroteFiles implements Hooks.WroteFiles.
func (e *Engine) wroteFiles(flush bool) {
	e.Compression.ended()
	e.Tablespaces.ended()
	e.Blobs.end(flush)
	if flush {
		e.Dropper.afterFlush()
	}
}

// AllowRowBlobs lets ordinary tables have blob files. The first such table raises the store's format, so call it only
// once no release without blob files can come back.
func (e *Engine) AllowRowBlobs() { e.Blobs.allow() }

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
	if tables := e.tables.Load(); tables.inBlobs[id] && tables.get(id) != nil {
		return e.Blobs.compactChunks(ctx, tables.get(id))
	}
	if e.space.hasEighths(eighthsToRetry) {
		e.compactor.resumesAt.Store(0) // another process may have taken the space that a piece seemed to lose
	}
	lower, upper := keys.TableSpan(id)
	if err := e.compactor.compact(ctx, lower, upper); err != nil {
		return err
	}
	// Pebble has only moved the files that overlap no other. On a full disk, they keep their codec.
	if err := e.Compression.recompress(ctx, id); err != nil && !errors.Is(err, storeapi.ErrDiskFull) {
		return err
	}
	return e.Blobs.rewriteTable(ctx, id)
}

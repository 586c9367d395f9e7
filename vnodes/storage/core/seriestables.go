package core

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// seriesTables connects series tables (package seriesstore) with the engine's writes, reads and seals.
type seriesTables struct {
	*storeState
	seriesstore.Tables
	seals *seals
}

func (st *seriesTables) init(e *Store, headBytes int64) {
	st.storeState, st.seals = &e.storeState, &e.Seals
	st.Init(seriesstore.Options{Store: seriesHost{pieceStore{e}}, Jobs: e.Jobs, Logger: e.Logger, Closing: &e.Closing, HeadBytes: headBytes})
}

// load finds the series tables, and reads their logs into their heads. A scrub leaves the logs alone: they may be
// what is damaged.
func (st *seriesTables) load(o *Options) (err error) {
	scan := st.ScanSpace(keys.SpaceEngine, seriesstore.DefinitionPrefix, "", func(name string, value []byte) bool {
		err = st.Restore(name, value)
		return err == nil
	})
	if err = errors.Join(scan, err); err != nil || o.Scrubbing {
		return err
	}
	return st.Replay()
}

// DefineSeries says which storage ids are series tables. Call it before ChangeTables names a new one, and whenever a
// definition changes. The store remembers a series table until it is dropped, so a copy of the store can be read without
// this call. From the first series table on, older releases refuse the store.
func (e *Store) DefineSeries(tables map[row.StorageID]series.Definition) (err error) {
	if len(tables) == 0 {
		return nil
	}
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	var added [][]byte // the copy needs no later cut-off, because each start defines that again
	defer func() { err = errors.Join(err, e.Copied.update(added)) }()
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.raiseFormat(storefile.SeriesFormat); err != nil {
		return err
	}
	defer e.Series.Wake()
	for _, id := range slices.Sorted(maps.Keys(tables)) {
		if !e.Series.Has(id) {
			added = append(added, seriesstore.DefinitionKey(id))
		}
		if err := e.Series.define(id, tables[id]); err != nil {
			return fmt.Errorf("storage: define the series table with storage id %d: %w", id, err)
		}
	}
	return nil
}

// define is called with Store.mu held.
func (st *seriesTables) define(id row.StorageID, d series.Definition) error {
	t := st.Table(id)
	if !st.Has(id) && (t != nil || d.Window <= 0) {
		return errors.New("it is an ordinary table, or has no window")
	}
	return st.Define(id, d, func(s *seriesstore.Table) (end func()) {
		if t == nil {
			t = &Table{ID: id, Series: s} // at a start: only its seal has to go
		}
		return st.seals.BeginReplacing(t, AllTokens)
	})
}

var AllTokens = vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}

// IsSeries reports whether a storage id is stored as a series table.
func (e *Store) IsSeries(id row.StorageID) bool { return e.Series.Has(id) }

// AllowSeriesFormat4 lets the store write long chunks, and chunks of version 2. From the first on, earlier releases refuse it.
func (e *Store) AllowSeriesFormat4() { e.Series.AllowFormat4() }

// TokenIn is the token of the partition that a key of a table belongs to.
func (t *Table) TokenIn(key []byte) vnodes.Token {
	if t.Series != nil {
		name, _, _ := seriesstore.ParseName(nil, key)
		return name.Token
	}
	token, _, _ := keys.Parse(nil, key)
	return token
}

// appendHeaderPrefix appends what stands before the marker in the key of a partition's header.
func (t *Table) appendHeaderPrefix(dst []byte, token vnodes.Token, key []byte) []byte {
	if t.Series != nil {
		return seriesstore.AppendSeriesPrefix(dst, t.ID, seriesstore.AreaHeaders, series.Name{Token: token, Key: key})
	}
	return keys.AppendPrefix(dst, t.ID, token, key)
}

// seriesHost implements seriesstore.Store.
type seriesHost struct{ pieceStore }

func (s seriesHost) Verdict(err error) error     { return s.e.Verdict(err) }
func (s seriesHost) AdmitSpace() error           { return s.e.Space.Admit() }
func (s seriesHost) RequireFormat4() error       { return s.e.raiseFormat(storefile.LongFormat) }
func (s seriesHost) Knows(id row.StorageID) bool { return s.e.Table(id) != nil }

func (s seriesHost) FreeSpan(ctx context.Context, lower, upper []byte) error {
	return s.e.Compactor.FreeSpan(ctx, lower, upper)
}

func (s seriesHost) Packed(id row.StorageID) {
	if t := s.e.Table(id); t != nil {
		t.Zones.Touch() // other chunks have other write times to lose
	}
}

func (s seriesHost) Commit(id row.StorageID, b *pebble.Batch, mu sync.Locker, then func()) error {
	e, size := s.e, b.Len()
	e.Space.Wrote(size)
	e.Pace.Await(size)
	defer e.Stripes.LockAny()()
	if tables := e.Tables.Load(); tables.Get(id) == nil && id <= tables.Highest {
		return storeapi.ErrDropped
	}
	mu.Lock()
	defer mu.Unlock()
	if err := e.Verdict(e.DB.Apply(b, pebble.NoSync)); err != nil {
		return err
	}
	if t := e.Table(id); t != nil {
		t.unflushed.written.Add(uint64(size))
	}
	then()
	return nil
}

// HasSamples reports whether a read with ReadSpec.Samples is of a kind that gets them.
func (st *seriesTables) HasSamples(spec *storeapi.ReadSpec) bool {
	s := st.All()[spec.Storage]
	if s == nil || spec.Reverse || spec.NoRows || spec.Count || spec.Match != nil || spec.Local.Until != nil || len(spec.Slices) == 0 {
		return false
	}
	d := s.Definition()
	return !d.Desc && d.Time != types.Timeuuid
}

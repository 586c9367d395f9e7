package backup

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// The tables of expectedRows.
const (
	allWrites row.StorageID = 1
	// backdatedWrites has those again that were below the purge horizon. A tombstone of the log may hide such a write,
	// although the replicas had purged it and so show the write.
	backdatedWrites row.StorageID = 2
)

// expectedRows is a table as its log says that it is. It is a temporary store on disk, which merges as a replica does.
type expectedRows struct {
	dir     string
	engine  *storage.Engine
	waiting []row.Mutation
	size    int
}

func openExpectedRows(scratch string) (_ *expectedRows, err error) {
	e := &expectedRows{}
	if e.dir, err = os.MkdirTemp(scratch, "nodedb-verify-"); err != nil {
		return nil, err
	}
	e.engine, err = storage.Open(core.Options{
		Dir: e.dir, Sync: core.SyncPeriodic, CacheBytes: 32 << 20, RowBytes: 1, Fatal: func(error) {}, // calls fail with the reason
	})
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(e.dir))
	}
	kinds := map[row.StorageID]core.TableKind{allWrites: core.OnDisk, backdatedWrites: core.OnDisk}
	if err := e.engine.SetTables(kinds, backdatedWrites); err != nil {
		return nil, errors.Join(err, e.close())
	}
	return e, nil
}

func (e *expectedRows) close() error { return errors.Join(e.engine.Close(), os.RemoveAll(e.dir)) }

// add merges a mutation, at the latest with the next flush. Its bytes must stay as they are until then.
func (e *expectedRows) add(m *row.Mutation) error {
	if len(m.Header)+len(m.Rows) == 0 {
		return nil
	}
	own := row.Mutation{Storage: allWrites, Token: m.Token, Key: m.Key, Header: m.Header, Rows: m.Rows}
	if e.waiting = own.Split(e.waiting); m.Admitted != 0 {
		own.Storage = backdatedWrites
		e.waiting = own.Split(e.waiting)
	}
	if e.size += m.Size(); e.size < pageBytes {
		return nil
	}
	return e.flush()
}

func (e *expectedRows) flush() error {
	if err := e.engine.ApplyParts(e.waiting); err != nil {
		return err
	}
	e.waiting, e.size = nil, 0
	return nil
}

// pages returns the source of one of the store's tables.
func (e *expectedRows) pages(table row.StorageID) pageSource {
	return func(ctx context.Context, span vnodes.Range, after *row.Position, oneRow bool) ([]byte, error) {
		spec := storeapi.ReadSpec{Storage: table, Range: span, After: after, ByteLimit: pageBytes}
		if oneRow {
			spec.ByteLimit = 1
		}
		return e.engine.Read(ctx, &spec, nil)
	}
}

// pageSource reads a page of a token range. With oneRow, the page may end after its first row.
type pageSource func(ctx context.Context, span vnodes.Range, after *row.Position, oneRow bool) ([]byte, error)

// rowScan gives the rows of a token range one at a time.
type rowScan struct {
	source pageSource
	span   vnodes.Range
	oneRow bool
	after  *row.Position
	passed *row.PrimaryKey // rows up to here are left out; a page repeats the static row of its first partition

	rows  []row.Keyed
	ended bool
}

// scanAfter returns a scan of the rows after one, or of all if that is nil.
func scanAfter(source pageSource, span vnodes.Range, passed *row.PrimaryKey) *rowScan {
	s := &rowScan{source: source, span: span, passed: passed}
	if passed != nil {
		s.after = passed.Start()
	}
	return s
}

// peek returns the next row, or nil at the end.
func (s *rowScan) peek(ctx context.Context) (*row.Keyed, error) {
	for len(s.rows) == 0 && !s.ended {
		page, err := s.source(ctx, s.span, s.after, s.oneRow)
		if err != nil {
			return nil, err
		}
		partitions, stop, err := row.PageMutations(allWrites, page)
		if err != nil {
			return nil, err
		}
		s.rows = slices.DeleteFunc(row.KeyedRows(partitions), func(r row.Keyed) bool {
			return s.passed != nil && r.Compare(s.passed) <= 0
		})
		s.after, s.ended = stop, stop == nil
	}
	if len(s.rows) == 0 {
		return nil, nil
	}
	return &s.rows[0], nil
}

// take returns the cells of the next row if it has a key, and moves past it.
func (s *rowScan) take(k *row.PrimaryKey) row.View {
	if len(s.rows) == 0 || s.rows[0].Compare(k) != 0 {
		return nil
	}
	first := &s.rows[0]
	s.rows, s.passed = s.rows[1:], &first.PrimaryKey
	return first.Cells
}

// readRow returns the cells of one row, or nil. It reads no further than the range.
func readRow(ctx context.Context, source pageSource, span vnodes.Range, k *row.PrimaryKey) (row.View, error) {
	s := &rowScan{source: source, span: span, oneRow: true, after: k.Start()}
	for {
		next, err := s.peek(ctx)
		if next == nil {
			return nil, err
		}
		if next.Compare(k) >= 0 {
			return s.take(k), nil
		}
		s.take(&next.PrimaryKey)
	}
}

package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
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
	e.engine, err = storage.Open(storage.Options{
		Dir: e.dir, Sync: storage.SyncPeriodic, CacheBytes: 32 << 20, RowBytes: 1, Fatal: func(error) {}, // calls fail with the reason
	})
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(e.dir))
	}
	kinds := map[row.StorageID]storage.TableKind{allWrites: storage.OnDisk, backdatedWrites: storage.OnDisk}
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
	for len(e.waiting) > 0 {
		n, done := row.Together(e.waiting), make(chan error, 1)
		e.engine.Apply(e.waiting[:n], func(err error) { done <- err })
		if err := <-done; err != nil {
			return err
		}
		e.waiting = e.waiting[n:]
	}
	e.waiting, e.size = nil, 0
	return nil
}

// pages returns the source of one of the store's tables.
func (e *expectedRows) pages(table row.StorageID) pageSource {
	return func(ctx context.Context, span vnodes.Range, after *row.Position, oneRow bool) ([]byte, error) {
		spec := storage.ReadSpec{Storage: table, Range: span, After: after, ByteLimit: pageBytes}
		if oneRow {
			spec.ByteLimit = 1
		}
		return e.engine.Read(ctx, &spec, nil)
	}
}

// pageSource reads a page of a token range. With oneRow, the page may end after its first row.
type pageSource func(ctx context.Context, span vnodes.Range, after *row.Position, oneRow bool) ([]byte, error)

// rowKey identifies a row of a table, or the static row of a partition.
type rowKey struct {
	token           vnodes.Token
	key, clustering []byte
	static          bool
}

// compare orders rows as a scan does.
func (k *rowKey) compare(other *rowKey) int {
	order := cmp.Or(cmp.Compare(k.token, other.token), bytes.Compare(k.key, other.key))
	switch {
	case order != 0 || k.static && other.static:
		return order
	case k.static:
		return -1
	case other.static:
		return 1
	}
	return bytes.Compare(k.clustering, other.clustering)
}

// start is a position from which a scan reads the row.
func (k *rowKey) start() *row.Position {
	at := &row.Position{Token: k.token, Key: k.key}
	if len(k.clustering) > 0 {
		at.Clustering, at.Inclusive = k.clustering, true
	}
	return at
}

type keyedRow struct {
	rowKey
	cells row.View
}

// rowScan gives the rows of a token range one at a time.
type rowScan struct {
	source pageSource
	span   vnodes.Range
	oneRow bool
	after  *row.Position
	passed *rowKey // rows up to here are left out; a page repeats the static row of its first partition

	rows  []keyedRow
	ended bool
}

// scanAfter returns a scan of the rows after one, or of all if that is nil.
func scanAfter(source pageSource, span vnodes.Range, passed *rowKey) *rowScan {
	s := &rowScan{source: source, span: span, passed: passed}
	if passed != nil {
		s.after = passed.start()
	}
	return s
}

// peek returns the next row, or nil at the end.
func (s *rowScan) peek(ctx context.Context) (*keyedRow, error) {
	for len(s.rows) == 0 && !s.ended {
		page, err := s.source(ctx, s.span, s.after, s.oneRow)
		if err != nil {
			return nil, err
		}
		partitions, stop, err := row.PageMutations(allWrites, page)
		if err != nil {
			return nil, err
		}
		for _, m := range partitions {
			if header, _ := row.DecodeHeader(m.Header); len(header.Static) > 0 { // the page's reader has checked it
				s.add(keyedRow{rowKey{m.Token, m.Key, nil, true}, header.Static})
			}
			for _, e := range m.Rows {
				s.add(keyedRow{rowKey{m.Token, m.Key, e.Clustering, false}, e.Fragment})
			}
		}
		s.after, s.ended = stop, stop == nil
	}
	if len(s.rows) == 0 {
		return nil, nil
	}
	return &s.rows[0], nil
}

func (s *rowScan) add(r keyedRow) {
	if s.passed == nil || r.compare(s.passed) > 0 {
		s.rows = append(s.rows, r)
	}
}

// take returns the cells of the next row if it has a key, and moves past it.
func (s *rowScan) take(k *rowKey) row.View {
	if len(s.rows) == 0 || s.rows[0].compare(k) != 0 {
		return nil
	}
	first := &s.rows[0]
	s.rows, s.passed = s.rows[1:], &first.rowKey
	return first.cells
}

// readRow returns the cells of one row, or nil. It reads no further than the range.
func readRow(ctx context.Context, source pageSource, span vnodes.Range, k *rowKey) (row.View, error) {
	s := &rowScan{source: source, span: span, oneRow: true, after: k.start()}
	for {
		next, err := s.peek(ctx)
		if next == nil {
			return nil, err
		}
		if next.compare(k) >= 0 {
			return s.take(k), nil
		}
		s.take(&next.rowKey)
	}
}

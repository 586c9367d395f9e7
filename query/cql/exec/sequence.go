package exec

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/guardrails"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file numbers the rows of serial and identity columns. A node reserves a block of numbers by a lightweight
// transaction on a row of plan.SequencesTable, and hands them out from memory. So numbers are unique, but they have
// gaps, and ascend only on each node. A sequence without a row begins above the column's largest value: that serves
// tables that were restored or loaded with their numbers.

const (
	// A block that is used up within fastBlock doubles the next one.
	minBlock, maxBlock = 32, 1 << 14
	fastBlock          = time.Second
	// reserveTimeout bounds one reservation, with its retries and the scan for the largest value.
	reserveTimeout = time.Minute
)

// sequences are a node's blocks. Safe for concurrent use.
type sequences struct {
	x *Executor // outside any transaction, and without guardrails

	mu     sync.Mutex
	blocks map[sequenceID]*block
}

type sequenceID struct {
	storage row.StorageID
	column  string
}

// block is the numbers from next up to, but without, end.
type block struct {
	turn      chan struct{} // holds a value while the block is in use
	next, end int64
	size      int64
	reserved  time.Time
	source    uint64   // the epoch of plan.SequencesTable at the reservation
	table     [16]byte // the id that the stored table had then
}

func newSequences(x *Executor) *sequences {
	return &sequences{x: x.With(x.cluster, &guardrails.Settings{}), blocks: map[sequenceID]*block{}}
}

func isSequence(c *schema.Column) bool {
	_, ok := plan.SequenceOf(c)
	return ok
}

// columnKey names a column in a way that survives RENAME.
func columnKey(c *schema.Column) string {
	switch c.Kind {
	case schema.PartitionKey:
		return fmt.Sprint("partition key ", c.Position)
	case schema.Clustering:
		return fmt.Sprint("clustering ", c.Position)
	}
	return fmt.Sprint("column ", c.ID)
}

func (s *sequences) blockOf(id sequenceID) *block {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.blocks[id] == nil {
		catalog := s.x.Catalog()
		maps.DeleteFunc(s.blocks, func(id sequenceID, _ *block) bool {
			_, exists := catalog.TableByStorage(id.storage)
			return !exists
		})
		s.blocks[id] = &block{turn: make(chan struct{}, 1)}
	}
	return s.blocks[id]
}

// next implements plan.Sources.Next.
func (s *sequences) next(t *schema.Table, c *schema.Column) (int64, error) {
	b := s.blockOf(sequenceID{t.Storage, columnKey(c)})
	b.turn <- struct{}{}
	defer func() { <-b.turn }()
	// Once the table of sequences is truncated or dropped, other nodes may reserve this block's numbers again. Once it is
	// altered, rows may have them (AdvanceSequences).
	source, existed := s.sourceOf(t)
	stored := s.x.current(t) // the copy that a transaction has truncated has an id of its own until COMMIT
	if b.next == b.end || b.source != source || b.table != stored.ID {
		if b.size = min(2*b.size, maxBlock); time.Since(b.reserved) > fastBlock || c.Type.Kind == types.Smallint {
			b.size = minBlock
		}
		b.size = max(b.size, minBlock)
		ctx, cancel := context.WithTimeout(context.Background(), reserveTimeout)
		defer cancel()
		first, err := s.reserve(ctx, t, c, b.size)
		if err != nil {
			e := *WireError(err)
			if e.Code == wire.CodeWriteTimeout { // of the reservation: the row was not written
				e = wire.Error{Code: wire.CodeOverloaded, Message: e.Message}
			}
			e.Detail = dberr.Detail{} // it is about the reservation, and not about the client's statement
			e.Message = fmt.Sprintf("cannot get the next number of column %s: %s", c.Name, e.Message)
			return 0, &e
		}
		if !existed {
			source, _ = s.sourceOf(t)
		}
		b.next, b.end, b.reserved, b.source, b.table = first, first+b.size, time.Now(), source, stored.ID
	}
	b.next++
	return b.next - 1, nil
}

// sourceOf returns the epoch of the table from which a table's numbers are reserved.
func (s *sequences) sourceOf(t *schema.Table) (epoch uint64, exists bool) {
	if all, ok := s.x.cluster.Catalog().Table(t.Keyspace, plan.SequencesTable); ok {
		return all.Epoch, true
	}
	return 0, false
}

// run runs a statement, and returns the values of its first row. It has none if there is no row.
func (s *sequences) run(ctx context.Context, keyspace string, st cql.Statement, values ...[]byte) (first [][]byte, err error) {
	p, err := s.x.PlanStored(keyspace, st)
	if err != nil {
		return nil, err
	}
	res, err := s.x.Run(ctx, p, &Params{Values: values, Level: consistency.Quorum, Timestamp: NoTimestamp})
	if err != nil || res.RowCount == 0 {
		return nil, err
	}
	first = make([][]byte, len(res.Columns))
	for i, rest := 0, res.Rows; i < len(first); i++ {
		n := int(types.Int32(rest[:4]))
		if rest = rest[4:]; n >= 0 {
			first[i], rest = rest[:n:n], rest[n:]
		}
	}
	return first, nil
}

var (
	sequencesTable = cql.Name{Name: plan.SequencesTable}
	sequenceRow    = build.Equal("table_id", "column_id")
)

func createSequencesTable() cql.Statement {
	key := []cql.ColumnDef{build.Define("table_id", types.UUIDType), build.Define("column_id", types.VarcharType)}
	others := []cql.ColumnDef{build.Define("next", types.BigintType), build.Define("restart_after", types.BigintType)}
	st := build.CreateTable(sequencesTable, key, nil, others,
		build.Option("comment", "The next numbers of serial and identity columns"))
	st.IfNotExists = true
	return st
}

// reserve returns the first of some numbers that nobody else gets.
func (s *sequences) reserve(ctx context.Context, t *schema.Table, c *schema.Column, size int64) (int64, error) {
	if _, ok := s.x.cluster.Catalog().Table(t.Keyspace, plan.SequencesTable); !ok {
		if _, err := s.run(ctx, t.Keyspace, createSequencesTable()); err != nil {
			return 0, err
		}
	}
	id, column := t.ID[:], []byte(columnKey(c))
	read := build.Select(sequencesTable, sequenceRow, "next", "restart_after")
	swap := build.Update(sequencesTable, sequenceRow, "next", "restart_after")
	swap.If = build.Equal("next", "restart_after")
	stored, err := s.run(ctx, t.Keyspace, read, id, column)
	for err == nil {
		stored = append(stored, nil, nil)
		next, restart := stored[0], stored[1]
		first := int64(0)
		if next != nil && (restart == nil || bytes.Equal(restart, storageValue(t))) {
			first = types.Int64(next)
		} else if staged := s.x.current(t); !bytes.Equal(id, staged.ID[:]) {
			// The transaction may be rolled back, so it must not start the original's sequence anew.
			id = staged.ID[:]
			stored, err = s.run(ctx, t.Keyspace, read, id, column)
			continue
		} else if first, err = s.start(ctx, t, c); err != nil {
			break
		} else {
			restart = nil
		}
		if first > math.MaxInt64-size {
			return 0, invalid("the sequence has reached the limit of type bigint")
		}
		var answer [][]byte
		answer, err = s.run(ctx, t.Keyspace, swap, types.AppendInt64(nil, first+size), restart, id, column, stored[0], stored[1])
		if err == nil && answer[0][0] == 1 {
			return first, nil
		} else if err == nil {
			stored = answer[1:]
		}
	}
	return 0, err
}

func storageValue(t *schema.Table) []byte { return types.AppendInt64(nil, int64(t.Storage)) }

// start returns the first number of a sequence.
func (s *sequences) start(ctx context.Context, t *schema.Table, c *schema.Column) (int64, error) {
	declared, _ := plan.SequenceOf(c)
	t = s.x.current(t) // a transaction may know the table and the column by other names
	if i := slices.IndexFunc(t.Columns, func(o *schema.Column) bool { return columnKey(o) == columnKey(c) }); i >= 0 {
		c = t.Columns[i]
	}
	largest := &cql.Cast{Value: build.Call("max", build.Column(c.Name)), Type: build.TypeName(types.BigintType)}
	found, err := s.run(ctx, t.Keyspace, &cql.Select{Table: build.NameOf(t), Selectors: []cql.Selector{{Expr: largest}}})
	if err != nil || len(found) == 0 || len(found[0]) != 8 {
		return declared.Start, err
	}
	return max(declared.Start, min(types.Int64(found[0]), math.MaxInt64-1)+1), nil
}

// RestartSequences has a table's sequences begin anew once the table is truncated. Until then they go on.
func (x *Executor) RestartSequences(ctx context.Context, t *schema.Table) error {
	if _, ok := x.Catalog().Table(t.Keyspace, plan.SequencesTable); !ok {
		return nil
	}
	for _, c := range t.Columns {
		if !isSequence(c) {
			continue
		}
		restart := build.Update(sequencesTable, sequenceRow, "restart_after")
		restart.IfExists = true
		if _, err := x.sequences.run(ctx, t.Keyspace, restart, storageValue(t), t.ID[:], []byte(columnKey(c))); err != nil {
			return err
		}
	}
	return nil
}

// HoldsSequences reports whether a table has the columns that reserve creates.
func HoldsSequences(t *schema.Table) bool {
	return slices.EqualFunc(t.Columns, []string{"table_id", "column_id", "next", "restart_after"},
		func(c *schema.Column, name string) bool { return c.Name == name })
}

// AdvanceSequences has a table's sequences go on above its rows, after rows were written with numbers of their own.
func (x *Executor) AdvanceSequences(ctx context.Context, t *schema.Table) error {
	all, ok := x.Catalog().Table(t.Keyspace, plan.SequencesTable)
	if !ok {
		return nil
	}
	begun := false
	for _, c := range t.Columns {
		if !isSequence(c) {
			continue
		}
		advanced, err := x.sequences.advance(ctx, t, c)
		if err != nil {
			return err
		}
		begun = begun || advanced
	}
	if !begun {
		return nil
	}
	// Nodes give up their blocks when the table of sequences gets a new epoch, which only a real change gives it.
	const mark = " (advancing)"
	comment := strings.TrimSuffix(all.Options.Comment, mark)
	for _, text := range []string{comment + mark, comment} {
		alter := build.SetOptions(sequencesTable, build.Option("comment", text))
		if _, err := x.sequences.run(ctx, t.Keyspace, alter); err != nil {
			return err
		}
	}
	return nil
}

// advanceSequences runs ALTER TABLE … ADVANCE SEQUENCES.
func (r *request) advanceSequences(c *plan.Change) (*Result, error) {
	t, ok := r.x.Catalog().Table(c.Keyspace, c.Name)
	switch {
	case ok:
		return &Result{Kind: ResultVoid}, r.x.AdvanceSequences(r.ctx, t)
	case c.IfExists:
		return &Result{Kind: ResultVoid}, nil
	}
	return nil, dberr.With(dberr.UndefinedTable,
		invalid("%s", c.At("", fmt.Sprintf("Table '%s.%s' doesn't exist", c.Keyspace, c.Name))))
}

// advance raises a sequence above its column's largest value. It reports false if the sequence has not begun.
func (s *sequences) advance(ctx context.Context, t *schema.Table, c *schema.Column) (begun bool, _ error) {
	id, column := t.ID[:], []byte(columnKey(c))
	stored, err := s.run(ctx, t.Keyspace, build.Select(sequencesTable, sequenceRow, "next"), id, column)
	if err != nil || stored == nil {
		return false, err
	}
	first, err := s.start(ctx, t, c)
	if err != nil {
		return true, err
	}
	next := types.AppendInt64(nil, first)
	raise := build.Update(sequencesTable, sequenceRow, "next")
	raise.If = []cql.Relation{build.Compare("next", cql.Less)}
	_, err = s.run(ctx, t.Keyspace, raise, next, id, column, next)
	return true, err
}

// Default evaluates a column's default outside a statement. It returns nil if there is none, or if it is a sequence.
func (x *Executor) Default(c *schema.Column) ([]byte, error) {
	term, err := plan.DefaultOf(c)
	if term == nil || err != nil || isSequence(c) {
		return nil, err
	}
	sources := x.sources
	value, err := term.Eval(&plan.Env{Sources: &sources, Now: x.cluster.Seconds()})
	if err != nil {
		return nil, err
	}
	return c.Fit(value)
}

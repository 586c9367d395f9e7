// Package sequence hands out the numbers of sequences, and of serial and identity columns, without a round for each.
// A node reserves a block of numbers by a lightweight transaction on the sequence's row, and hands them out from
// memory. So numbers are unique, but they have gaps, and ascend only on each node.
//
// The sequence of a serial or identity column has its row in plan.SequencesTable. Without a row, it begins above the
// column's largest value, which serves tables that were restored or loaded with their numbers. CREATE SEQUENCE makes a
// table with the same columns and one row. Functions name such a sequence by its table and a nil column.
//
// Start reading at allocator.next.
package sequence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	// A block that is used up within fastBlock doubles the next one.
	minBlock, maxBlock = 32, 1 << 14
	fastBlock          = time.Second
	// reserveTimeout bounds one reservation, with its retries and the scan for the largest value.
	reserveTimeout = time.Minute
)

// Cluster is the part of exec.Cluster that sequences use.
type Cluster interface {
	Catalog() *schema.Catalog
}

// Run runs a statement at QUORUM, outside any transaction and without guardrails. It returns the values of the first
// row, if there is one. Errors are *wire.Error.
type Run func(ctx context.Context, keyspace string, st cql.Statement, values ...[]byte) ([][]byte, error)

// Draft is the schema changes of a SQL transaction.
type Draft interface {
	// Catalog is the newest schema with the transaction's changes.
	Catalog() *schema.Catalog
	Rewinds() *Rewinds
}

// Sequences are all sequences as one session sees them. They are safe for concurrent use.
type Sequences struct {
	node  *allocator
	draft Draft // nil unless the session's transaction has changed the schema
}

// New returns the sequences of a node that has reserved no numbers yet.
func New(c Cluster, run Run) Sequences {
	return Sequences{node: &allocator{cluster: c, run: run, blocks: map[sequenceID]*block{}}}
}

// In returns the same sequences as a transaction sees them, which may have restarted some.
func (x *Sequences) In(d Draft) Sequences { return Sequences{x.node, d} }

// allocator reserves a node's blocks and hands out their numbers. It is safe for concurrent use.
type allocator struct {
	cluster Cluster
	run     Run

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
	step      int64
	size      int64
	reserved  time.Time
	source    uint64         // the epoch that the table with the sequence's row had at the reservation
	column    *schema.Column // as it was then; nil for CREATE SEQUENCE
}

// suits reports whether the block was reserved with the options that a column has.
func (b *block) suits(c *schema.Column) bool {
	if b.column == nil || b.column.Default == c.Default {
		return true
	}
	was, _ := plan.SequenceOf(b.column)
	is, _ := plan.SequenceOf(c)
	return was.Options == is.Options
}

// committed returns the schema without the changes of open transactions.
func (s *allocator) committed() *schema.Catalog { return s.cluster.Catalog().Public() }

// IsSerial reports whether a column is a serial or identity column.
func IsSerial(c *schema.Column) bool {
	_, ok := plan.SequenceOf(c)
	return ok
}

// columnKey names a column in a way that survives RENAME.
func columnKey(c *schema.Column) string {
	switch {
	case c == nil:
		return "sequence"
	case c.Kind == schema.PartitionKey:
		return fmt.Sprint("partition key ", c.Position)
	case c.Kind == schema.Clustering:
		return fmt.Sprint("clustering ", c.Position)
	}
	return fmt.Sprint("column ", c.ID)
}

func (s *allocator) blockOf(id sequenceID) *block {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.blocks[id] == nil {
		catalog := s.committed()
		maps.DeleteFunc(s.blocks, func(id sequenceID, _ *block) bool {
			_, exists := catalog.TableByStorage(id.storage)
			return !exists
		})
		s.blocks[id] = &block{turn: make(chan struct{}, 1)}
	}
	return s.blocks[id]
}

// numbersOf returns which numbers a sequence gives.
func numbersOf(t *schema.Table, c *schema.Column) *schema.Sequence {
	if c == nil {
		return t.Options.Sequence()
	}
	declared, _ := plan.SequenceOf(c)
	if declared.HasOptions() {
		return new(declared.Numbers(c))
	}
	return &schema.Sequence{Start: declared.Start, Increment: 1, Min: math.MinInt64, Max: math.MaxInt64}
}

// next hands out a number from the node's block, and reserves another block if necessary.
func (s *allocator) next(t *schema.Table, c *schema.Column) (int64, error) {
	b := s.blockOf(sequenceID{t.Storage, columnKey(c)})
	b.turn <- struct{}{}
	defer func() { <-b.turn }()
	if !s.holds(b, t, c) || b.next == b.end {
		if err := s.refill(b, t, c); err != nil {
			e := wire.Error{Code: wire.CodeServer, Message: err.Error()}
			if cause, ok := errors.AsType[*wire.Error](err); ok {
				e = *cause
			}
			if e.Code == wire.CodeWriteTimeout { // of the reservation: the row was not written
				e = wire.Error{Code: wire.CodeOverloaded, Message: e.Message}
			}
			what := "sequence " + t.Name
			if c != nil {
				what = "column " + c.Name
			}
			e.Detail = dberr.Detail{} // it is about the reservation, and not about the client's statement
			e.Message = fmt.Sprintf("cannot get the next number of %s: %s", what, e.Message)
			return 0, &e
		}
	}
	if c != nil && s.isMoving(t, c) { // after the reservation, which the other session may have missed
		return 0, errMoving("get", t, c)
	}
	b.next += b.step
	return b.next - b.step, nil
}

func errMoving(verb string, t *schema.Table, c *schema.Column) error {
	return wire.Errorf(wire.CodeOverloaded, "cannot %s the next number of column %s, because another transaction is "+
		"changing table %s: run the statement again", verb, c.Name, t.Name).WithState("40001")
}

// take returns up to count numbers of a sequence that continues with next.
func take(numbers *schema.Sequence, next, count int64) (first, end int64, err error) {
	if first = next; numbers.Left(first) == 0 && numbers.Cycle {
		first = numbers.First()
	}
	if end = first + int64(min(uint64(count), numbers.Left(first)))*numbers.Increment; end == first {
		return 0, 0, wire.Errorf(wire.CodeInvalid, "the sequence has reached its limit").WithState("2200H")
	}
	return first, end, nil
}

// CopyPrefix begins the name of the copy that is to replace a table.
func CopyPrefix(t *schema.Table) string {
	return fmt.Sprintf("nodedb_copy_%08x_", crc32.ChecksumIEEE(t.ID[:]))
}

// isMoving reports whether another transaction may have copied the position of a column's sequence. That transaction
// stages the table which gets the position before it reads it. A statement that has its locks has waited for it
// instead.
func (s *allocator) isMoving(t *schema.Table, c *schema.Column) bool {
	catalog := s.cluster.Catalog()
	holder := catalog.LockOf(t.Storage)
	if holder == "" || holder == t.Holder {
		_, exists := catalog.TableByStorage(t.Storage)
		return !exists && t.Transactional()
	}
	succeeds := func(name string) bool {
		return strings.HasPrefix(name, CopyPrefix(t)) || name == plan.SequenceName(t, c)
	}
	for _, k := range catalog.Keyspaces {
		if k.Draft != nil && k.Draft.ID == holder && slices.ContainsFunc(k.Tables.Names(), succeeds) {
			return true
		}
	}
	return false
}

// holds reports whether a block is still this node's. Once the table with the sequence's row is truncated or dropped,
// other nodes may reserve its numbers again. Once it is altered, rows may have them (see revoke).
func (s *allocator) holds(b *block, t *schema.Table, c *schema.Column) bool {
	home := s.homeOf(t, c)
	return home != nil && b.source == home.Epoch && b.suits(c)
}

func (s *allocator) refill(b *block, t *schema.Table, c *schema.Column) error {
	numbers := numbersOf(t, c)
	if b.size = min(2*b.size, maxBlock); time.Since(b.reserved) > fastBlock || c != nil && c.Type.Kind == types.Smallint {
		b.size = minBlock
	}
	if b.size = max(b.size, minBlock); numbers.Cycle || numbers.Left(numbers.Start) < 4*maxBlock { // no numbers to waste
		b.size = 1
	}
	ctx, cancel := context.WithTimeout(context.Background(), reserveTimeout)
	defer cancel()
	var first, end int64
	home, err := s.swap(ctx, t, c, func(next *int64) (_ int64, err error) {
		if next != nil {
			first = *next
		} else if first, err = s.start(ctx, t, c); err != nil {
			return 0, err
		}
		first, end, err = take(numbers, first, b.size)
		return end, err
	})
	if err == nil {
		b.next, b.end, b.step, b.reserved, b.source = first, end, numbers.Increment, time.Now(), home.Epoch
		b.column = c
	}
	return err
}

// homeOf returns the stored table that has a sequence's row, or nil.
func (s *allocator) homeOf(t *schema.Table, c *schema.Column) (home *schema.Table) {
	if catalog := s.cluster.Catalog(); c == nil {
		home, _ = catalog.TableByStorage(t.Storage)
	} else {
		home, _ = catalog.Table(t.Keyspace, plan.SequencesTable)
	}
	return home
}

// Key locates the position of a sequence in the table that has its row.
type Key struct {
	Table   [16]byte
	Storage row.StorageID
	Column  string
}

// KeyOf returns the key of a sequence.
func KeyOf(t *schema.Table, c *schema.Column) Key {
	if c == nil {
		return Key{Storage: t.Storage, Column: columnKey(c)}
	}
	return Key{Table: t.ID, Storage: t.Storage, Column: columnKey(c)}
}

// staged returns the key of the row in which a transaction begins the sequence of a table that it has truncated. The key
// depends on the storage, which the table keeps after COMMIT.
func (k Key) staged() Key {
	k.Column += fmt.Sprint(" of storage ", uint64(k.Storage))
	return k
}

var (
	sequencesTable = cql.Name{Name: plan.SequencesTable}
	sequenceRow    = build.Equal("table_id", "column_id")
)

// CreateTable returns the statement that creates a table for the rows of sequences.
func CreateTable(name cql.Name, option cql.Property) *cql.CreateTable {
	key := []cql.ColumnDef{build.Define("table_id", types.UUIDType), build.Define("column_id", types.VarcharType)}
	others := []cql.ColumnDef{build.Define("next", types.BigintType), build.Define("restart_after", types.BigintType)}
	st := build.CreateTable(name, key, nil, others, option)
	st.IfNotExists = true
	return st
}

// sequenceState is the row of a sequence.
type sequenceState struct {
	id, column []byte
	stored     [][]byte // next and restart_after
	next       *int64   // nil if the sequence has not begun, or begins anew
	inherited  bool     // next is that of the staged row
}

// read returns the row that a sequence continues from.
func (s *allocator) read(ctx context.Context, home, t *schema.Table, c *schema.Column) (sequenceState, error) {
	key, stored := KeyOf(t, c), KeyOf(s.committed().Current(t), c)
	if key == stored {
		return s.readCommitted(ctx, home, key)
	}
	if r, err := s.readRow(ctx, home, key); err != nil || r.next != nil {
		return r, err
	}
	// A transaction may be rolled back, so the copy that it has truncated must not start the original's sequence anew.
	return s.readRow(ctx, home, key.staged())
}

// readCommitted is read for a table that no open transaction has truncated.
func (s *allocator) readCommitted(ctx context.Context, home *schema.Table, key Key) (sequenceState, error) {
	r, err := s.readRow(ctx, home, key)
	if err != nil || r.next != nil {
		return r, err
	}
	staged, err := s.readRow(ctx, home, key.staged())
	r.next, r.inherited = staged.next, staged.next != nil
	return r, err
}

func (s *allocator) readRow(ctx context.Context, home *schema.Table, key Key) (r sequenceState, err error) {
	r.id, r.column = key.Table[:], []byte(key.Column)
	r.stored, err = s.run(ctx, home.Keyspace, build.Select(build.NameOf(home), sequenceRow, "next", "restart_after"), r.id, r.column)
	r.stored = append(r.stored, nil, nil)
	if next, restart := r.stored[0], r.stored[1]; next != nil && (restart == nil || types.Int64(restart) == int64(key.Storage)) {
		r.next = new(types.Int64(next))
	}
	return r, err
}

// replace writes a row unless it has changed since it was read.
func (s *allocator) replace(ctx context.Context, home *schema.Table, r sequenceState, next int64, restart []byte) (bool, error) {
	swap := build.Update(build.NameOf(home), sequenceRow, "next", "restart_after")
	swap.If = build.Equal("next", "restart_after")
	answer, err := s.run(ctx, home.Keyspace, swap, types.AppendInt64(nil, next), restart, r.id, r.column, r.stored[0], r.stored[1])
	return err == nil && answer[0][0] == 1, err
}

// swap replaces a sequence's next number, which is nil if it has not begun. It returns the table with its row.
func (s *allocator) swap(
	ctx context.Context, t *schema.Table, c *schema.Column, change func(next *int64) (int64, error),
) (home *schema.Table, err error) {
	if home = s.homeOf(t, c); home == nil && c != nil {
		comment := build.Option("comment", "The next numbers of serial and identity columns")
		_, err = s.run(ctx, t.Keyspace, CreateTable(sequencesTable, comment))
		home = s.homeOf(t, c)
	}
	if home == nil {
		return nil, cmp.Or[error](err, wire.Errorf(wire.CodeInvalid, "the sequence was dropped"))
	}
	for {
		r, err := s.read(ctx, home, t, c)
		if err != nil {
			return nil, err
		}
		next, err := change(r.next)
		if err != nil {
			return nil, err
		}
		restart := r.stored[1]
		if r.next == nil || r.inherited {
			restart = nil
		}
		if done, err := s.replace(ctx, home, r, next, restart); err != nil || done {
			return home, err
		}
	}
}

func storageValue(t *schema.Table) []byte { return types.AppendInt64(nil, int64(t.Storage)) }

// start returns the first number of a sequence.
func (s *allocator) start(ctx context.Context, t *schema.Table, c *schema.Column) (int64, error) {
	if c == nil {
		return t.Options.Sequence().Start, nil
	}
	return s.beyond(ctx, t, c, numbersOf(t, c))
}

// beyond returns the first number of a sequence that comes after all values of a column.
func (s *allocator) beyond(ctx context.Context, t *schema.Table, c *schema.Column, q *schema.Sequence) (int64, error) {
	t = s.committed().Current(t) // a transaction may know the table and the column by other names
	if i := slices.IndexFunc(t.Columns, func(o *schema.Column) bool { return columnKey(o) == columnKey(c) }); i >= 0 {
		c = t.Columns[i]
	}
	aggregate := "max"
	if q.Increment < 0 {
		aggregate = "min"
	}
	last := &cql.Cast{Value: build.Call(aggregate, build.Column(c.Name)), Type: build.TypeName(types.BigintType)}
	query := &cql.Select{Table: build.NameOf(t), Selectors: []cql.Selector{{Expr: last}}}
	found, err := s.run(ctx, t.Keyspace, query)
	if err != nil || len(found) == 0 || len(found[0]) != 8 {
		return q.Start, err
	}
	value := types.Int64(found[0])
	if value < q.Min || value > q.Max { // the column has numbers from elsewhere
		return q.Start, nil
	}
	used := schema.Sequence{Increment: q.Increment, Min: value, Max: value}
	return q.Start + int64(used.Left(q.Start))*q.Increment, nil
}

// Package parquet reads the rows of a Parquet file as CQL values, in bounded memory, from a file that may be damaged or
// made to expand. It may import vnodes/types and vnodes/base/budget. Start reading at Reader.
package parquet

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/types"
)

// MaxRowBytes bounds a row after decoding, counting the names of its nested fields. A stored row has up to 32 MiB.
const MaxRowBytes = 64 << 20

// rowCopies is how often a row is charged: the caller converts it, and keeps it as text for the rejects file.
const rowCopies = 4

// TypesKey is the key in a file's metadata under which nodedb lists the CQL types of the columns.
const TypesKey = "nodedb.types"

// ErrDamaged is in the error for a file that breaks the format.
var ErrDamaged = errors.New("the Parquet file is damaged")

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s; copy or export it again", ErrDamaged, fmt.Sprintf(format, args...))
}

// Column is a top-level field. In its type, a struct is a user type without a name and a fine timestamp is Instant.
// Unlike in CQL, the elements of a collection may be null, and a text may be invalid.
type Column struct {
	Name string
	Type *types.Type
}

// Reader reads a file's rows in order. It holds the footer, and one page and one dictionary of each column.
//
// Invariants:
//  1. Memory whose size the file decides is charged to the context's account first; held is the sum.
//  2. Recursion is bounded by MaxDepth and maxThriftDepth, and no goroutine is started.
//  3. Every entry of a column that is read belongs to exactly one row, or Next fails.
//  4. After an error, Next returns that error.
//
// Rejected: the readers of parquet-go and arrow-go. They allocate by counts in the file, in the footer and in each
// encoding, and running out of memory can't be recovered. Checking those counts first takes a reader of its own.
type Reader struct {
	Columns  []Column
	CQLTypes string // the value of TypesKey, or ""
	Rows     int64  // that its row groups declare; math.MaxInt64 if there are more

	ctx     context.Context
	account *budget.Account
	held    int64
	file    io.ReaderAt
	size    int64
	stored  []byte // the page or header that was read last, as in the file

	nodes   []*node // by column
	leaves  []*leaf
	skipped []bool
	groups  []rowGroup // not yet begun
	left    int64      // rows of the current group
	err     error

	row     []byte
	ends    []int // of each column in row; -1 for null
	values  [][]byte
	cost    int // of the current row
	charged int // for the largest row
}

// Open reads a file's schema. The caller must close the reader.
func Open(ctx context.Context, file io.ReaderAt, size int64) (*Reader, error) {
	r := &Reader{ctx: ctx, account: budget.From(ctx), file: file, size: size}
	if err := r.open(); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

func (r *Reader) open() (err error) {
	defer budget.Recover(&err, "opening a Parquet file")
	f, err := r.readFooter()
	if err != nil {
		return err
	}
	rest, err := nest(f.elements, 0)
	if err != nil {
		return err
	}
	if len(rest) > 0 || len(f.elements) == 1 {
		return damaged("its schema has no columns, or fields outside them")
	}
	if r.nodes, err = r.fields(f.elements[0].children, levels{}); err != nil {
		return err
	}
	for _, g := range f.groups {
		if len(g.chunks) != len(r.leaves) || g.rows < 0 {
			return damaged("a row group does not match the schema")
		}
		r.Rows += min(g.rows, math.MaxInt64-r.Rows)
	}
	if f.rows > r.Rows { // some writers count too few
		return damaged("%d of its rows are in no row group", f.rows-r.Rows)
	}
	for _, n := range r.nodes {
		r.Columns = append(r.Columns, Column{n.name, n.typ})
	}
	r.groups, r.CQLTypes = f.groups, f.cqlTypes
	r.skipped = make([]bool, len(r.nodes))
	r.ends = make([]int, len(r.nodes))
	r.values = make([][]byte, len(r.nodes))
	r.row = make([]byte, 0, 1024)
	return nil
}

// Close releases the reader's memory. It does not close the file.
func (r *Reader) Close() {
	r.release(r.held)
	*r = Reader{Columns: r.Columns, err: io.ErrClosedPipe}
}

// Skip leaves a column unread: its values are null. Call it before Next.
func (r *Reader) Skip(column int) { r.skipped[column] = true }

// Next returns the next row, or io.EOF. A nil value is null. The values hold until the next call.
func (r *Reader) Next() ([][]byte, error) {
	if r.err == nil {
		buffers.Spoil(slices.Clip(r.row))
		r.err = r.next()
	}
	if r.err != nil {
		return nil, r.err
	}
	start := 0
	for i, end := range r.ends {
		r.values[i] = nil
		if end >= 0 {
			r.values[i] = r.row[start:end:end]
			start = end
		}
	}
	return r.values, nil
}

func (r *Reader) next() (err error) {
	defer budget.Recover(&err, "reading a Parquet file")
	if err := r.ctx.Err(); err != nil {
		return err
	}
	for r.left == 0 {
		if err := r.nextGroup(); err != nil {
			return err
		}
	}
	r.left--
	r.row, r.cost = r.row[:0], 0
	for i, n := range r.nodes {
		r.ends[i] = -1
		if r.skipped[i] {
			continue
		}
		present, err := r.appendNode(n, 0)
		if err == nil {
			err = r.grow(len(n.name))
		}
		if err != nil {
			return fmt.Errorf("column %.60q: %w", n.name, err)
		}
		if present {
			r.ends[i] = len(r.row)
		}
	}
	return nil
}

func (r *Reader) nextGroup() error {
	for i, n := range r.nodes {
		for _, l := range n.leaves {
			if !r.skipped[i] && l.more() {
				return damaged("the column %.60q has more values than its row group has rows", n.name)
			}
		}
	}
	if len(r.groups) == 0 {
		return io.EOF
	}
	for i, l := range r.leaves {
		l.begin(r.groups[0].chunks[i])
	}
	r.left, r.groups = r.groups[0].rows, r.groups[1:]
	return nil
}

// appendNode appends a node's next value to the row. Its first entry in each leaf has the repetition level rep.
func (r *Reader) appendNode(n *node, rep int) (present bool, err error) {
	lead := n.leaves[0]
	if err := lead.peek(); err != nil {
		return false, err
	}
	switch def := lead.at.def; {
	case def < n.floor:
		return false, errLevels
	case def < n.defined:
		return false, takeAll(n, levels{def, rep})
	case n.children == nil:
		return true, r.appendScalar(lead, rep)
	case n.repeats == 0:
		return true, r.appendParts(n, rep)
	case def == n.defined:
		r.row = types.AppendCount(r.row, 0)
		return true, takeAll(n, levels{def, rep})
	}
	return true, r.appendCollection(n, rep)
}

// takeAll consumes the one entry that each leaf has for a null or empty node.
func takeAll(n *node, at levels) error {
	for _, l := range n.leaves {
		if err := l.take(at); err != nil {
			return err
		}
	}
	return nil
}

func (r *Reader) appendScalar(l *leaf, rep int) error {
	if err := l.take(levels{l.max.def, rep}); err != nil {
		return err
	}
	v, err := l.values()
	if err != nil {
		return err
	}
	if err := r.grow(len(v)); err != nil {
		return err
	}
	if r.row = l.encode(r.row, v); r.row == nil {
		return damaged("a value is outside the range of its type")
	}
	return nil
}

// appendParts appends the fields of a struct, an element of a list, or a key and its value, each with its length.
func (r *Reader) appendParts(n *node, rep int) error {
	for _, part := range n.children {
		cost := 4
		if n.repeats == 0 {
			cost += len(part.name)
		}
		if err := r.grow(cost); err != nil {
			return err
		}
		var mark int
		r.row, mark = types.BeginElement(r.row)
		present, err := r.appendNode(part, rep)
		if err != nil {
			return err
		}
		if present {
			types.EndElement(r.row, mark)
		} else {
			r.row = types.AppendElement(r.row[:len(r.row)-4], nil)
		}
	}
	return nil
}

func (r *Reader) appendCollection(n *node, rep int) error {
	lead, start := n.leaves[0], len(r.row)
	r.row = types.AppendCount(r.row, 0)
	for count := uint32(1); ; count++ {
		if err := r.appendParts(n, rep); err != nil {
			return err
		}
		binary.BigEndian.PutUint32(r.row[start:], count)
		if !lead.more() {
			return nil
		}
		if err := lead.peek(); err != nil || lead.at.rep < n.repeats {
			return err
		}
		rep = n.repeats
	}
}

// grow accounts for bytes that are about to join the row.
func (r *Reader) grow(bytes int) error {
	const step = 4096
	r.cost += bytes
	if r.cost <= r.charged {
		return nil
	}
	if r.cost > MaxRowBytes {
		return fmt.Errorf("a row expands to more than the limit of %d MiB: split its largest values", MaxRowBytes>>20)
	}
	more := min(r.cost+step, MaxRowBytes) - r.charged
	r.charged += more
	return r.charge(rowCopies * int64(more))
}

func (r *Reader) charge(bytes int64) error {
	err := r.account.Charge(bytes)
	if err == nil {
		r.held += bytes
	}
	return err
}

func (r *Reader) release(bytes int64) {
	r.account.Release(bytes)
	r.held -= bytes
}

// resize gives a buffer a length, without keeping its content.
func (r *Reader) resize(buf *[]byte, size int64) error {
	if size > int64(cap(*buf)) {
		r.free(buf)
		if err := r.charge(size); err != nil {
			return err
		}
		*buf = make([]byte, size)
	}
	*buf = (*buf)[:size]
	return nil
}

func (r *Reader) free(buf *[]byte) {
	r.release(int64(cap(*buf)))
	*buf = nil
}

func (r *Reader) readAt(b []byte, offset int64) error {
	if offset < 0 {
		return errShort
	}
	n, err := r.file.ReadAt(b, offset)
	switch {
	case n == len(b):
		return nil
	case err == io.EOF:
		return errShort
	}
	return err
}

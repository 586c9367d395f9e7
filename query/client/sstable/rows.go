package sstable

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/nodedb/nodedb/vnodes/types"
)

// None is the time of a deletion that isn't there.
const None = math.MinInt64

// Partition begins one: its rows and ranges follow.
type Partition struct {
	Key     []byte
	Deleted int64 // write time of its deletion, or None
}

// Row is a row, or the statics of its partition.
type Row struct {
	Statics    bool
	Clustering [][]byte
	Marker     Cell  // that INSERT writes: Time is None where there is none
	Deleted    int64 // write time of its deletion, or None
	Cells      []Cell
	Covers     []Cover
}

// Cell as it is stored.
type Cell struct {
	Column int // in Header.Statics or Header.Regular
	Path   []byte
	Value  []byte // nil: it is deleted
	Time   int64
	End    int64 // seconds since 1970; 0: never
}

// Cover deletes the elements of a column that were written up to a time.
type Cover struct {
	Column int
	Time   int64
}

// Bound is one end of a range of deleted rows: those with a clustering key that begins with the values, or lies behind them. Ends and Begins are the deletions before and after it.
type Bound struct {
	Values       [][]byte
	After        bool  // it lies behind the rows with these values, else before them
	Ends, Begins int64 // write times, or None
}

// Bits of rows and cells.
const (
	endOfPartition  = 0x01
	isBound         = 0x02
	hasTime         = 0x04
	hasTTL          = 0x08
	hasDeletion     = 0x10
	hasAll          = 0x20
	hasCovers       = 0x40
	isExtended      = 0x80
	isStatic        = 0x01
	cellDeleted     = 0x01
	cellExpires     = 0x02
	cellEmpty       = 0x04
	cellHasRowsTime = 0x08
	cellHasRowsTTL  = 0x10
)

// notDeleted stands for a partition's deletion, from format oa on.
const notDeleted = "\x80"

// NextPartition goes to the next partition, whose rows were read to their end; nil after the last.
func (f *File) NextPartition() (*Partition, error) {
	if _, err := f.r.r.Peek(1); errors.Is(err, io.EOF) && f.r.err == nil {
		return nil, nil
	} else if err != nil {
		f.r.fail(err)
		return nil, f.damage()
	}
	p := &Partition{Key: f.r.take(f.r.short())}
	switch first, _ := f.r.r.Peek(1); {
	case f.format < "oa":
		f.r.int()
		p.Deleted = f.r.long()
	case string(first) == notDeleted:
		f.r.byte()
		p.Deleted = None
	default:
		p.Deleted = f.r.long()
		f.r.int()
	}
	return p, f.damage()
}

func (f *File) damage() error {
	if f.r.err != nil {
		return fmt.Errorf("%s: %w", f.name, f.r.err)
	}
	return nil
}

// Next gives what comes next in the partition, a *Row or a *Bound; nil at its end.
func (f *File) Next() (any, error) {
	r := f.r
	flags := r.byte()
	if flags != endOfPartition && flags&endOfPartition != 0 {
		r.fail(fmt.Errorf("%w: a row has invalid flags %#x", ErrDamaged, flags))
	}
	if flags == endOfPartition || r.err != nil {
		return nil, f.damage()
	}
	if flags&isBound != 0 {
		b := f.bound()
		return b, f.damage()
	}
	row := &Row{Marker: Cell{Time: None}, Deleted: None}
	if flags&isExtended != 0 {
		extended := r.byte()
		if row.Statics = extended == isStatic; extended > isStatic {
			r.fail(fmt.Errorf("%w: a row has the flags %#x of a materialized view. Import the view's base table", ErrFormat, extended))
		}
	}
	if !row.Statics {
		row.Clustering = f.clustering(len(f.Clustering))
	}
	r.left = int64(r.count()) // its size
	r.vint()                  // the size of what is before it
	f.row(row, flags)
	r.left = math.MaxInt64
	return row, f.damage()
}

// clustering reads n values, of which a header for each 32 says which are empty or null.
func (f *File) clustering(n int) [][]byte {
	values := make([][]byte, n)
	var header uint64
	for i := range values {
		if i%32 == 0 {
			header = f.r.vint()
		}
		switch header >> (2 * (i % 32)) & 3 {
		case 0:
			values[i] = f.value(f.Clustering[i], false)
		case 1:
			values[i] = []byte{}
		}
	}
	return values
}

// value reads a value, whose length stands before it unless its type fixes that.
func (f *File) value(t *types.Type, element bool) []byte {
	if n := fixed(t); n > 0 && !element {
		return f.r.take(n)
	}
	return f.r.bytes()
}

// fixed is the length of a type's values where Cassandra leaves it out; else 0.
func fixed(t *types.Type) int {
	switch t.Kind {
	case types.Boolean:
		return 1
	case types.Int, types.Float:
		return 4
	case types.Bigint, types.Double, types.Timestamp:
		return 8
	case types.UUID, types.Timeuuid:
		return 16
	case types.Vector:
		return t.Dim * fixed(t.Elems[0])
	}
	return 0
}

func (f *File) time() int64   { return int64(f.r.vint()) + f.Header.time }
func (f *File) expiry() int64 { return int64(uint32(f.r.vint()) + uint32(f.Header.expiry)) }

func (f *File) deletion() int64 {
	at := f.time()
	f.expiry()
	return at
}

func (f *File) row(row *Row, flags byte) {
	if flags&hasTime != 0 {
		row.Marker.Time = f.time()
	}
	if flags&hasTTL != 0 {
		f.r.vint()
		row.Marker.End = f.expiry()
	}
	if flags&hasDeletion != 0 {
		row.Deleted = f.deletion()
	}
	columns := f.Regular
	if row.Statics {
		columns = f.Statics
	}
	there := f.subset(len(columns), flags&hasAll != 0)
	for i := range columns {
		if f.r.err != nil || !there(i) {
			continue
		}
		t := columns[i].Type
		if t.Kind == types.Counter {
			row.Cells = append(row.Cells, f.shards(f.cell(i, t, row))...)
			continue
		}
		if !t.IsMultiCell() {
			row.Cells = append(row.Cells, f.cell(i, t, row))
			continue
		}
		if flags&hasCovers != 0 {
			if at := f.deletion(); at != None {
				row.Covers = append(row.Covers, Cover{i, at})
			}
		}
		for range f.r.count() {
			row.Cells = append(row.Cells, f.cell(i, t, row))
			if f.r.err != nil {
				return
			}
		}
	}
}

// subset tells which columns a row has: a bit for each that is missing, or of 64 and more the numbers of those that are there, or that are missing, whichever are fewer.
func (f *File) subset(n int, all bool) func(int) bool {
	if all {
		return func(int) bool { return true }
	}
	missing := f.r.vint()
	if n < 64 {
		return func(i int) bool { return missing>>i&1 == 0 }
	}
	if missing > uint64(n) {
		f.r.fail(fmt.Errorf("%w: a row lacks %d of %d columns", ErrDamaged, missing, n))
	}
	count := n - int(min(missing, uint64(n)))
	listed, there := map[int]bool{}, count < n/2
	if !there {
		count = int(missing)
	}
	for range min(count, n) {
		listed[f.r.count()] = true
	}
	return func(i int) bool { return listed[i] == there }
}

func (f *File) cell(column int, t *types.Type, row *Row) Cell {
	flags := f.r.byte()
	c := Cell{Column: column, Time: row.Marker.Time}
	if flags&cellHasRowsTime == 0 {
		c.Time = f.time()
	}
	switch {
	case flags&cellHasRowsTTL != 0:
		c.End = row.Marker.End
	case flags&(cellDeleted|cellExpires) != 0:
		if c.End = f.expiry(); flags&cellExpires != 0 {
			f.r.vint()
		}
	}
	if t.IsMultiCell() {
		if c.Path = f.r.bytes(); !validPath(t, c.Path) {
			f.r.fail(fmt.Errorf("%w: an element of a %s has an invalid cell path", ErrDamaged, t))
		}
	}
	if flags&cellEmpty == 0 {
		c.Value = f.value(t, t.IsMultiCell())
	} else if flags&cellDeleted == 0 {
		c.Value = []byte{}
	}
	if flags&cellDeleted != 0 {
		c.Value, c.End = nil, 0
	}
	return c
}

// validPath checks what is used as an index: a list element's timeuuid, and a field's number.
func validPath(t *types.Type, path []byte) bool {
	switch t.Kind {
	case types.List:
		return len(path) == 16
	case types.UDT:
		return len(path) == 2 && int(binary.BigEndian.Uint16(path)) < len(t.Elems)
	}
	return true
}

// Kinds of bounds: of those that end a deletion and begin another, both times follow.
const (
	exclusiveEnd          = 0
	inclusiveStart        = 1
	exclusiveEndInclusive = 2
	inclusiveEndExclusive = 5
	inclusiveEnd          = 6
	exclusiveStart        = 7
)

func (f *File) bound() *Bound {
	kind := f.r.byte()
	n := f.r.short()
	if n > len(f.Clustering) {
		f.r.fail(fmt.Errorf("%w: a range tombstone bound has too many values (%d)", ErrDamaged, n))
		return nil
	}
	b := &Bound{Values: f.clustering(n), Ends: None, Begins: None}
	b.After = kind == inclusiveEndExclusive || kind == inclusiveEnd || kind == exclusiveStart
	f.r.vint()
	f.r.vint()
	switch kind {
	case exclusiveEnd, inclusiveEnd:
		b.Ends = f.deletion()
	case inclusiveStart, exclusiveStart:
		b.Begins = f.deletion()
	case exclusiveEndInclusive, inclusiveEndExclusive:
		b.Ends, b.Begins = f.deletion(), f.deletion()
	default:
		f.r.fail(fmt.Errorf("%w: a range tombstone bound has the unknown kind %d", ErrDamaged, kind))
	}
	return b
}

package colcache

import (
	"encoding/binary"
	"sort"

	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/rowkey"
)

// Row is a row that was read after its block was built. Immutable.
type Row struct {
	Key    rowkey.Key
	Until  int64  // the second at which its next cell expires, or Never
	Values []byte // of all the block's columns, as eval.Decode reads them
}

// Value returns one of the values, with its length.
func (r *Row) Value(column int) []byte {
	for rest := r.Values; ; column-- {
		size := 4 + max(0, int32(binary.BigEndian.Uint32(rest)))
		if column == 0 {
			return rest[:size]
		}
		rest = rest[size:]
	}
}

const (
	rowOverhead = 64 // bytes
	pieceBytes  = 16
)

// Delta lists a block's present rows in order, as runs of its stable rows and rows that were read later. Immutable.
// Its methods take the Keys of the stable rows.
type Delta struct {
	Rows  int // all present rows
	Fresh int // those that are not stable

	pieces   []piece
	rowBytes int
}

// piece is the stable rows [from, to), or a fresh row. Then from and to are the number of stable keys below its own.
type piece struct {
	from, to int32
	row      *Row
}

func (p piece) length() int32 {
	if p.row != nil {
		return 1
	}
	return p.to - p.from
}

// below reports whether all of a piece is below a key, which has so many stable keys below it.
func (p piece) below(key rowkey.Key, stable int32) bool {
	return p.to < stable || p.to == stable && (p.row == nil || p.row.Key < key)
}

func (r *Row) bytes() int { return rowOverhead + len(r.Key) + len(r.Values) }

// Unchanged returns the delta of a block that has all its stable rows, and no others.
func Unchanged(rows int) *Delta {
	d := &Delta{}
	d.add(piece{to: int32(rows)})
	return d
}

// Bytes is the memory that the delta holds.
func (d *Delta) Bytes() int { return d.rowBytes + pieceBytes*cap(d.pieces) }

// BytesBeside estimates the memory that the delta doesn't share with one that is some changes later.
func (d *Delta) BytesBeside(changes int) int {
	return d.rowBytes*min(changes, d.Fresh)/max(1, d.Fresh) + pieceBytes*cap(d.pieces)
}

func (d *Delta) add(p piece) {
	d.Rows += int(p.length())
	switch last := len(d.pieces) - 1; {
	case p.row != nil:
		d.pieces, d.Fresh = append(d.pieces, p), d.Fresh+1
	case last >= 0 && d.pieces[last].row == nil && d.pieces[last].to == p.from:
		d.pieces[last].to = p.to
	case p.from < p.to:
		d.pieces = append(d.pieces, p)
	}
}

// Replace returns a delta in which some intervals have only the given rows. These ascend, and lie in the intervals.
func (d *Delta) Replace(keys *Keys, list []rowkey.Interval, rows []*Row) *Delta {
	next := &Delta{pieces: make([]piece, 0, len(d.pieces)+len(list)+len(rows)), rowBytes: d.rowBytes}
	rest, passed := d.pieces, int32(0) // The stable rows below passed are dealt with.
	passBelow := func(key rowkey.Key, take func(piece)) {
		stable := keys.below(key)
		for ; len(rest) > 0 && rest[0].below(key, stable); rest = rest[1:] {
			take(piece{max(rest[0].from, passed), rest[0].to, rest[0].row})
		}
		if len(rest) > 0 && rest[0].from < stable {
			take(piece{from: max(rest[0].from, passed), to: stable})
		}
		passed = stable
	}
	drop := func(p piece) {
		if p.row != nil {
			next.rowBytes -= p.row.bytes()
		}
	}
	for _, in := range list {
		passBelow(in.From, next.add)
		for ; len(rows) > 0 && rows[0].Key < in.To; rows = rows[1:] {
			stable := passed
			if rows[0].Key != in.From {
				stable = keys.below(rows[0].Key)
			}
			next.add(piece{stable, stable, rows[0]})
			next.rowBytes += rows[0].bytes()
		}
		passBelow(in.To, drop)
	}
	for _, p := range rest {
		next.add(piece{max(p.from, passed), p.to, p.row})
	}
	return next
}

// Has reports whether an interval has a present row.
func (d *Delta) Has(keys *Keys, in rowkey.Interval) bool {
	stable := keys.below(in.From)
	i := sort.Search(len(d.pieces), func(i int) bool { return !d.pieces[i].below(in.From, stable) })
	switch {
	case i == len(d.pieces):
		return false
	case d.pieces[i].row != nil:
		return d.pieces[i].row.Key < in.To
	}
	return max(d.pieces[i].from, stable) < keys.below(in.To)
}

// Since returns how the present rows are spliced from those of an earlier delta, and from some fresh ones.
// REQUIRES: d came from old by Replace, or old is Unchanged.
func (d *Delta) Since(old *Delta) (parts []colcodec.Part, fresh []*Row) {
	add := func(from, rows int32, isFresh bool) {
		if last := len(parts) - 1; last >= 0 && parts[last].Fresh == isFresh && parts[last].To == from {
			parts[last].To += rows
		} else {
			parts = append(parts, colcodec.Part{From: from, To: from + rows, Fresh: isFresh})
		}
	}
	rest, at := old.pieces, int32(0) // at is the number of old rows before rest.
	skip := func() { rest, at = rest[1:], at+rest[0].length() }
	for _, p := range d.pieces {
		for from := p.from; from < p.to; from = rest[0].to {
			for rest[0].to <= from {
				skip()
			}
			add(at+from-rest[0].from, min(p.to, rest[0].to)-from, false)
		}
		if p.row == nil {
			continue
		}
		for len(rest) > 0 && rest[0].row != p.row && rest[0].below(p.row.Key, p.to) {
			skip()
		}
		if len(rest) > 0 && rest[0].row == p.row {
			add(at, 1, false)
		} else {
			add(int32(len(fresh)), 1, true)
			fresh = append(fresh, p.row)
		}
	}
	return parts, fresh
}

// Expired returns the rows of which a cell has expired at a time, and the next expiry among the others.
func (d *Delta) Expired(keys *Keys, now int64) (list []rowkey.Interval, next int64) {
	next = Never
	for _, p := range d.pieces {
		if p.row != nil && p.row.Until <= now {
			list = append(list, p.row.Key.Only())
		} else if p.row != nil {
			next = min(next, p.row.Until)
		}
		keys.eachExpiry(p.from, p.to, func(row int32, until int64) {
			if until > now {
				next = min(next, until)
				return
			}
			keys.each(row, func(_ int32, key []byte) bool {
				list = append(list, rowkey.Key(key).Only())
				return false
			})
		})
	}
	return list, next
}

// EachKey yields the key and the expiry of each present row. A key is valid until the next.
func (d *Delta) EachKey(keys *Keys, yield func(key []byte, until int64)) {
	expiries := make([]int64, keys.rows)
	keys.eachExpiry(0, int32(keys.rows), func(row int32, until int64) { expiries[row] = until })
	for _, p := range d.pieces {
		if p.row != nil {
			yield([]byte(p.row.Key), p.row.Until)
			continue
		}
		keys.each(p.from, func(row int32, key []byte) bool {
			yield(key, expiries[row])
			return row+1 < p.to
		})
	}
}

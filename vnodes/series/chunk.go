// Package series holds the pure parts of series tables. A chunk stores consecutive rows of one series column by
// column, with the sums of their hashes and their rollups. Rows come out of a chunk exactly as they went in.
//
// The package has no clock, I/O or goroutine. Damaged bytes give an error that wraps row.ErrCorrupt, or other values,
// but never a panic. Start reading at Chunk.
package series

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/row"
)

// The bytes of a chunk. «x» is x behind its length as a uvarint. Package colcodec has the diagrams of sequences, floats
// and texts.
//
//	| version u8 | flags u8 | rows uvarint | bytes of the rows uvarint | irregular rows uvarint |
//	| least tick varint | greatest - least uvarint | least write time varint | greatest - least uvarint |
//	| [sum without write times u64 | [sum with them u64, if they differ]] |
//	| «times» | «suffixes» | «write times» | «irregular» | «steps» | column … |
//
//	version      1; or 2, whose sequences and floats may have the forms of colcodec.Sequencer.Extended
//	flags        bit 0 full, bit 1 descending, bit 2 the time is a timeuuid, bit 3 there are sums and rollups,
//	             bit 4 the suffixes differ
//	times        a sequence: each row's time word (layout.go) minus the least tick
//	suffixes     the rest of each clustering key: texts if they differ, else the bytes that all have
//	write times  a sequence: each row's minus the least; no bytes if all are equal
//	irregular    | a sequence of their row numbers | texts: their bytes |; no bytes if there are none
//	steps        chunkrollup.go
//	column       | id uvarint | form u8 | «| rows without a value uvarint | [bitmap] | «rollups» | values |» |
//	bitmap       one bit a row, the lowest bit first: it has no value
//	values       of the other rows: by the form a sequence, floats or texts
//
// The columns ascend. They hold the plain rows (row/plain.go). Any other row is irregular, and is stored as its bytes.
// A full chunk without irregular rows has sums and rollups.
const (
	firstVersion = 1
	chunkVersion = 2

	flagFull       = 1 << 0
	flagDesc       = 1 << 1
	flagTimeuuid   = 1 << 2
	flagSummarised = 1 << 3
	flagSuffixes   = 1 << 4
	flagsKnown     = flagFull | flagDesc | flagTimeuuid | flagSummarised | flagSuffixes
)

// The limits of a chunk.
const (
	MaxRows     = colcodec.MaxRows // beyond this and the next two, encoding fails
	MaxRowBytes = colcodec.MaxTextBytes
	maxCells    = 1 << 26 // rows × columns
)

// FullRows is the number of rows in a chunk that the packer aims at.
var FullRows = sizes.Vary("series.FullRows", 1024, 2)

var (
	le = binary.LittleEndian

	errChunk = fmt.Errorf("%w: a chunk of a series table", row.ErrCorrupt)
)

// Chunk reads the bytes of a chunk, and decodes only the parts that are asked for. It keeps its memory for the next
// chunk, so whatever its methods return is valid until the next Open. It is not safe for concurrent use.
type Chunk struct {
	Rows               int
	RowBytes           int   // of the rows' clustering keys and fragments together
	Irregular          int   // how many rows are stored as bytes
	MinTime, MaxTime   int64 // in ticks
	MinWrite, MaxWrite int64 // of all cells and tombstones

	order             order
	summarised        bool
	manySuffixes      bool
	bareSum, timedSum uint64

	front                                     []byte // all before the columns
	times, suffixes, writes, irregular, steps []byte
	columns                                   []storedColumn  // those found so far
	unlisted                                  colcodec.Cursor // the bytes of the others

	has     part // what is decoded below
	words   []int64
	ticks   []int64
	written []int64
	tails   []string
	odd     []string // for each row, if any is irregular
	isOdd   []bool
	stepped Steps
	row     plainRow
}

// part is a set of the parts of a chunk.
type part uint8

const (
	partTimes part = 1 << iota
	partRows
	partSteps
)

// Forget says that nobody looks at what the Chunk has decoded any more.
func (c *Chunk) Forget() {
	buffers.Spoil(c.words)
	buffers.Spoil(c.ticks)
	buffers.Spoil(c.written)
}

// Open reads the head of a chunk, and keeps b.
func (c *Chunk) Open(b []byte) error {
	c.Forget()
	in := colcodec.Cursor{Rest: b}
	if version := in.Byte(); (version < firstVersion || version > chunkVersion) && !in.Damaged {
		return fmt.Errorf("%w %d of a chunk, this nodedb knows %d", row.ErrVersion, version, chunkVersion)
	}
	flags := in.Byte()
	c.summarised = flags&flagSummarised != 0
	c.manySuffixes = flags&flagSuffixes != 0
	c.order, c.has = order{timeuuid: flags&flagTimeuuid != 0, desc: flags&flagDesc != 0}, 0
	c.Rows, c.RowBytes = in.Count(MaxRows), in.Count(MaxRowBytes)
	c.Irregular = in.Count(c.Rows)
	c.MinTime = in.Varint()
	c.MaxTime = c.MinTime + int64(in.Uvarint())
	c.MinWrite = in.Varint()
	c.MaxWrite = c.MinWrite + int64(in.Uvarint())
	in.Require(flags&^flagsKnown == 0 && c.Rows > 0 && c.MinTime <= c.MaxTime && c.MinWrite <= c.MaxWrite)
	if c.summarised {
		in.Require(c.Irregular == 0)
		c.bareSum = uint64At(&in)
		if c.timedSum = c.bareSum * timeFactor(c.MinWrite); c.MinWrite != c.MaxWrite {
			c.timedSum = uint64At(&in)
		}
	}
	c.times, c.suffixes, c.writes, c.irregular, c.steps = in.Sized(), in.Sized(), in.Sized(), in.Sized(), in.Sized()
	c.front, c.columns, c.unlisted = b[:len(b)-len(in.Rest)], c.columns[:0], in
	if in.Damaged {
		c.Rows = 0
		return errChunk
	}
	return nil
}

func uint64At(in *colcodec.Cursor) uint64 {
	if b := in.Take(8); b != nil {
		return le.Uint64(b)
	}
	return 0
}

// finish returns an error unless a section was whole, and all of it was read.
func finish(in *colcodec.Cursor) error {
	if !in.Require(len(in.Rest) == 0) {
		return errChunk
	}
	return nil
}

// resized returns a list of n items whose values don't matter.
func resized[T any](list []T, n int) []T { return slices.Grow(list[:0], n)[:n] }

// Times returns the ticks of all rows, in their stored order.
func (c *Chunk) Times() ([]int64, error) {
	if c.has&partTimes == 0 {
		in := colcodec.Cursor{Rest: c.times}
		c.words = resized(c.words, c.Rows)
		if in.Ints(c.words); finish(&in) != nil {
			return nil, errChunk
		}
		for i := range c.words {
			c.words[i] += c.MinTime
		}
		if c.has |= partTimes; c.order.timeuuid {
			c.ticks = resized(c.ticks, c.Rows)
			for i, word := range c.words {
				c.ticks[i] = c.order.tick(word)
			}
		}
	}
	if c.order.timeuuid {
		return c.ticks, nil
	}
	return c.words, nil
}

// Descending reports whether the newest row is the first.
func (c *Chunk) Descending() bool { return c.order.desc }

// Suffix returns what follows the time's first nine bytes in the clustering keys, if that is the same in all rows.
func (c *Chunk) Suffix() (suffix []byte, same bool) { return c.suffixes, !c.manySuffixes }

// Between returns the rows [from, to) whose ticks are from first to last.
func (c *Chunk) Between(first, last int64) (from, to int, err error) {
	if first <= c.MinTime && c.MaxTime <= last {
		return 0, c.Rows, nil
	}
	ticks, err := c.Times()
	before := func(test func(tick int64) bool) int {
		n, _ := slices.BinarySearchFunc(ticks, true, func(tick int64, _ bool) int {
			if test(tick) {
				return -1
			}
			return 1
		})
		return n
	}
	if c.order.desc {
		from, to = before(func(t int64) bool { return t > last }), before(func(t int64) bool { return t >= first })
	} else {
		from, to = before(func(t int64) bool { return t < first }), before(func(t int64) bool { return t <= last })
	}
	return from, max(from, to), err
}

// Sum returns the sum of the hashes of all rows, with their write times raised to floor.
func (c *Chunk) Sum(h Hasher, floor int64) (uint64, error) {
	switch {
	case c.summarised && floor <= c.MinWrite:
		return h.partition * c.timedSum, nil
	case c.summarised && floor >= c.MaxWrite:
		return h.partition * c.bareSum * timeFactor(floor), nil
	}
	return c.SumOf(h, 0, c.Rows, floor)
}

// SumOf is Sum for the rows [from, to). It decodes them.
func (c *Chunk) SumOf(h Hasher, from, to int, floor int64) (sum uint64, err error) {
	var room [1]row.Entry
	var arena []byte
	for i := from; i < to; i++ {
		var rows []row.Entry
		if rows, arena, err = c.AppendRows(room[:0], arena[:0], i, i+1, floor); err != nil {
			return 0, err
		}
		sum += h.Row(rows[0].Clustering, rows[0].Fragment)
	}
	return sum, nil
}

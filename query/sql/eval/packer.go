package eval

import (
	"encoding/binary"
	"slices"
	"sync"
	"unsafe"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Packer collects rows of CQL values column by column, and encodes each column as Encode does its vector. Its memory
// has no pointer for each value, and is used again after Release.
type Packer struct {
	Rows  int
	Bytes int // of all values, as Decode reads them

	queue       [][]byte // the values of the rows since the last Flush
	queuedBytes int

	columns []packerColumn
	texts   []string // scratch of Encode
}

// packerColumn has a value in nulls for each row, and in the lists of its class.
type packerColumn struct {
	of         *types.Type
	class      Class
	mayBeEmpty bool // a value without bytes is a value, and not NULL

	nulls  []bool
	ints   []int64 // integers, the digits of decimals, or where each text ends
	scales []int64
	floats []float64
	text   []byte
	large  map[int]Decimal // by row: the decimals whose digits don't fit 64 bits
}

// maxPooledPacker bounds the bytes of a Packer that is used again.
const maxPooledPacker = 32 << 20

// maxQueuedBytes of rows are decoded together, one column after the other. They fit the processor's first cache.
var maxQueuedBytes = sizes.Vary("eval.maxQueuedBytes", 8<<10, 1)

var packers = sync.Pool{New: func() any { return new(Packer) }}

// NewPacker returns a Packer without rows, for columns of some types.
func NewPacker(of []*types.Type) *Packer {
	p := packers.Get().(*Packer)
	p.Rows, p.Bytes, p.columns = 0, 0, lengthened(p.columns, len(of))
	for i, t := range of {
		c := &p.columns[i]
		c.of, c.class, c.mayBeEmpty = t, ClassOf(t), t.IsText() || t.Kind == types.Blob
		c.text, c.large = c.text[:0], nil
	}
	return p
}

// Release ends the use of the Packer. What Encode has returned stays valid.
func (p *Packer) Release() {
	clear(p.queue[:cap(p.queue)])
	p.queue, p.queuedBytes = p.queue[:0], 0
	bytes := 0
	for _, c := range p.columns[:cap(p.columns)] {
		bytes += cap(c.nulls) + 8*(cap(c.ints)+cap(c.scales)+cap(c.floats)) + cap(c.text)
		buffers.Spoil(c.ints)
		buffers.Spoil(c.scales)
		buffers.Spoil(c.floats)
		buffers.Spoil(c.text)
	}
	if bytes <= maxPooledPacker {
		packers.Put(p)
	}
}

// lengthened returns a list of n items that begins as the given one does. Further items may have old values.
func lengthened[T any](list []T, n int) []T {
	if n > cap(list) {
		list = slices.Grow(list[:cap(list)], max(n, 2*cap(list))-cap(list))
	}
	return list[:n]
}

// Type returns the type of a column.
func (p *Packer) Type(column int) *types.Type { return p.columns[column].of }

// TextBytes returns the size of a column's texts, up to the last Flush.
func (p *Packer) TextBytes(column int) int { return len(p.columns[column].text) }

// WidestText returns the largest TextBytes of any column.
func (p *Packer) WidestText() (bytes int) {
	for i := range p.columns {
		bytes = max(bytes, p.TextBytes(i))
	}
	return bytes
}

// Add appends a row, in which nil is NULL. The bytes of its values must not change until Flush.
func (p *Packer) Add(values [][]byte) {
	bytes := 4 * len(values)
	for i := range values {
		bytes += len(values[i])
	}
	p.queue = append(p.queue, values...)
	if p.Rows, p.Bytes, p.queuedBytes = p.Rows+1, p.Bytes+bytes, p.queuedBytes+bytes; p.queuedBytes >= maxQueuedBytes {
		p.Flush()
	}
}

// Flush copies the values of the rows that were added.
func (p *Packer) Flush() {
	if len(p.queue) == 0 {
		return
	}
	width := len(p.columns)
	from := p.Rows - len(p.queue)/width
	for i := range p.columns {
		c := &p.columns[i]
		c.lengthen(p.Rows)
		clear(c.nulls[from:])
		switch values := p.queue[i:]; c.class {
		case Strings:
			c.setTexts(from, values, width)
		case Ints:
			c.setInts(from, values, width)
		case Floats:
			c.setFloats(from, values, width)
		default:
			c.setDecimals(from, values, width)
		}
	}
	p.queue, p.queuedBytes = p.queue[:0], 0
}

// setTexts sets the rows from one on to values[0], values[stride] and so on, as the next three methods do.
func (c *packerColumn) setTexts(from int, values [][]byte, stride int) {
	text, ends := c.text, c.ints[from:]
	for i := range ends {
		switch value := values[i*stride]; len(value) {
		case 0:
			c.nulls[from+i] = value == nil || !c.mayBeEmpty
		case 1:
			text = append(text, value[0])
		default:
			text = lengthened(text, len(text)+len(value))
			copy(text[len(text)-len(value):], value)
		}
		ends[i] = int64(len(text))
	}
	c.text = text
}

func (c *packerColumn) setInts(from int, values [][]byte, stride int) {
	kind, ints := c.of.Kind, c.ints[from:]
	for i := range ints {
		switch value := values[i*stride]; {
		case len(value) == 0:
			c.nulls[from+i], ints[i] = true, 0
		case kind == types.Int && len(value) == 4:
			ints[i] = int64(int32(binary.BigEndian.Uint32(value)))
		case kind == types.Bigint && len(value) == 8:
			ints[i] = int64(binary.BigEndian.Uint64(value))
		default:
			ints[i] = decodeInt(kind, value)
		}
	}
}

func (c *packerColumn) setFloats(from int, values [][]byte, stride int) {
	floats := c.floats[from:]
	for i := range floats {
		if value := values[i*stride]; len(value) == 0 {
			c.nulls[from+i], floats[i] = true, 0
		} else {
			floats[i] = decodeFloat(c.of.Kind, value)
		}
	}
}

func (c *packerColumn) setDecimals(from int, values [][]byte, stride int) {
	kind, digits, scales := c.of.Kind, c.ints[from:], c.scales[from:]
	for i := range digits {
		switch value := values[i*stride]; {
		case len(value) == 0:
			c.nulls[from+i], digits[i], scales[i] = true, 0, 0
		case kind == types.Decimal && len(value) > 4 && len(value) <= 8: // The digits are the end of the last four bytes.
			unused := 8 * (8 - len(value)) & 31
			digits[i] = int64(int32(binary.BigEndian.Uint32(value[len(value)-4:])) << unused >> unused)
			scales[i] = int64(int32(binary.BigEndian.Uint32(value)))
		default:
			c.setDecimal(from+i, decodeExact(kind, value))
		}
	}
}

func (c *packerColumn) lengthen(rows int) {
	c.nulls = lengthened(c.nulls, rows)
	if c.class == Floats {
		c.floats = lengthened(c.floats, rows)
		return
	}
	if c.ints = lengthened(c.ints, rows); c.class == Decimals {
		c.scales = lengthened(c.scales, rows)
	}
}

func (c *packerColumn) setDecimal(r int, d Decimal) {
	c.ints[r], c.scales[r] = d.small, int64(d.scale)
	if d.large == nil {
		return
	}
	if c.large == nil {
		c.large = map[int]Decimal{}
	}
	c.large[r] = d
}

// Encode returns the bytes of a column, which OpenPacked reads.
func (p *Packer) Encode(column int, compression colcodec.Compression) []byte {
	c := &p.columns[column]
	p.Flush()
	c.lengthen(p.Rows)
	v := &Vector{Type: c.of, Class: c.class, Null: c.nulls}
	switch {
	case c.class == Ints:
		v.I = c.ints
	case c.class == Floats:
		v.F = c.floats
	case c.class == Strings:
		p.texts = lengthened(p.texts, p.Rows)
		defer clear(p.texts)
		all, from := unsafe.String(unsafe.SliceData(c.text), len(c.text)), int64(0) // Encode keeps nothing of it
		for i, to := range c.ints {
			p.texts[i], from = all[from:to], to
		}
		v.S = p.texts
	case c.large == nil:
		return encodeDecimals(colcodec.NewWriter(c.nulls, compression), c.ints, c.scales)
	default:
		v.D = make([]Decimal, p.Rows)
		for i := range v.D {
			v.D[i] = Decimal{small: c.ints[i], large: c.large[i].large, scale: int32(c.scales[i])}
		}
	}
	return Encode(v, compression)
}

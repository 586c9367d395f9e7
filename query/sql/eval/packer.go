package eval

import (
	"slices"
	"sync"
	"unsafe"

	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Packer collects rows of CQL values column by column, and encodes each column as Encode does its vector. Its memory
// has no pointer for each value, and is used again after Release.
type Packer struct {
	Rows  int
	Bytes int // of all values, as Decode reads them

	room    int // rows that the lists of the columns have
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

var packers = sync.Pool{New: func() any { return new(Packer) }}

// NewPacker returns a Packer without rows, for columns of some types.
func NewPacker(of []*types.Type) *Packer {
	p := packers.Get().(*Packer)
	p.Rows, p.Bytes, p.room, p.columns = 0, 0, 0, lengthened(p.columns, len(of))
	for i, t := range of {
		c := &p.columns[i]
		c.of, c.class, c.mayBeEmpty = t, ClassOf(t), t.IsText() || t.Kind == types.Blob
		c.text, c.large = c.text[:0], nil
	}
	return p
}

// Release ends the use of the Packer. What Encode has returned stays valid.
func (p *Packer) Release() {
	bytes := 0
	for _, c := range p.columns[:cap(p.columns)] {
		bytes += cap(c.nulls) + 8*(cap(c.ints)+cap(c.scales)+cap(c.floats)) + cap(c.text)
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

// TextBytes returns the size of a column's texts.
func (p *Packer) TextBytes(column int) int { return len(p.columns[column].text) }

// WidestText returns the largest TextBytes of any column.
func (p *Packer) WidestText() (bytes int) {
	for i := range p.columns {
		bytes = max(bytes, p.TextBytes(i))
	}
	return bytes
}

// Add appends a row, in which nil is NULL. Nothing of it is kept.
func (p *Packer) Add(values [][]byte) {
	r, columns, bytes := p.Rows, p.columns[:len(values)], 4*len(values)
	if r == p.room {
		p.room = max(2*r, 1)
		for i := range columns {
			columns[i].lengthen(p.room)
		}
	}
	for i, value := range values {
		c := &columns[i]
		bytes += len(value)
		null := len(value) == 0 && (value == nil || !c.mayBeEmpty)
		switch c.nulls[r] = null; {
		case c.class == Strings:
			c.text = append(c.text, value...)
			c.ints[r] = int64(len(c.text))
		case null:
			c.zero(r)
		case c.class == Ints:
			c.ints[r] = decodeInt(c.of.Kind, value)
		case c.class == Floats:
			c.floats[r] = decodeFloat(c.of.Kind, value)
		default:
			c.setDecimal(r, decodeExact(c.of.Kind, value))
		}
	}
	p.Rows, p.Bytes = r+1, p.Bytes+bytes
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

func (c *packerColumn) zero(r int) {
	switch c.class {
	case Floats:
		c.floats[r] = 0
	case Decimals:
		c.setDecimal(r, Decimal{})
	default:
		c.ints[r] = 0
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
	c.lengthen(p.Rows)
	p.room = p.Rows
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

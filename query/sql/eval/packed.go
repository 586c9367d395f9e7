package eval

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Packed is a vector that is kept for long. Its numbers stay bit-packed, as they are on disk, and are decoded for the
// rows that a query picks. It has no pointer for each value, so the garbage collector has little to follow. Immutable.
type Packed struct {
	of    *types.Type
	class Class
	rows  int
	nulls []bool // nil: there are none
	bytes int

	ints       *colcodec.Ints // integers, or the digits of decimals
	scales     *colcodec.Ints
	floats     *colcodec.Floats
	texts      *colcodec.Texts
	dictionary *Vector   // It may have entries that no row has.
	large      []Decimal // all values, if the digits of some don't fit 64 bits

	least, most int64 // of ints, without NULLs: the zone map
}

// An encoded vector is a byte for its form, and a chunk of package colcodec. The list only grows.
const (
	formTexts         = iota // one section
	formInts                 // one section
	formFloats               // one section
	formDecimals             // the digits, then the scales
	formLargeDecimals        // texts: each value's bytes in CQL
)

// smallDictionary is the number of distinct texts up to which a column has a dictionary even if few of them repeat. A
// larger one of that kind saves no work, and an opened dictionary has a pointer for each entry.
var smallDictionary = sizes.Vary("eval.smallDictionary", 64, 1)

// Encode returns the bytes of a vector of at most colcodec.MaxRows rows, which OpenPacked reads.
func Encode(v *Vector, c colcodec.Compression) []byte {
	w, form := colcodec.NewWriter(v.Null, c), byte(formTexts)
	switch {
	case v.Class == Strings:
		w.TextsWithin(v.S, max(smallDictionary, len(v.S)/2))
	case v.Class == Ints:
		form = formInts
		w.Ints(v.I)
	case v.Class == Floats:
		form = formFloats
		w.Floats(v.F)
	case slices.ContainsFunc(v.D, func(d Decimal) bool { return d.large != nil }):
		form = formLargeDecimals
		texts := make([]string, len(v.D))
		for i, d := range v.D {
			texts[i] = string(d.encoded())
		}
		w.Texts(texts)
	default:
		digits, scales := make([]int64, len(v.D)), make([]int64, len(v.D))
		for i, d := range v.D {
			digits[i], scales[i] = d.small, int64(d.scale)
		}
		return encodeDecimals(w, digits, scales)
	}
	return slices.Concat([]byte{form}, w.Bytes())
}

func encodeDecimals(w *colcodec.Writer, digits, scales []int64) []byte {
	w.Ints(digits)
	w.Ints(scales)
	return slices.Concat([]byte{formDecimals}, w.Bytes())
}

// Pack keeps nothing of the page that a vector's texts came in.
func Pack(v *Vector) *Packed { return Must(OpenPacked(v.Type, len(v.Null), Encode(v, colcodec.None))) }

// OpenPacked reads what Encode wrote for a vector of some type and length. It may keep the bytes.
func OpenPacked(t *types.Type, rows int, encoded []byte) (*Packed, error) {
	if len(encoded) == 0 {
		return nil, colcodec.ErrDamaged
	}
	form, r := encoded[0], colcodec.NewReader(encoded[1:])
	p := &Packed{of: t, class: ClassOf(t), rows: rows, nulls: r.Nulls}
	switch {
	case form == formTexts && p.class == Strings, form == formLargeDecimals && p.class == Decimals:
		p.texts = r.Texts()
	case form == formInts && p.class == Ints:
		p.ints = r.Ints()
	case form == formFloats && p.class == Floats:
		p.floats = r.Floats()
	case form == formDecimals && p.class == Decimals:
		p.ints = r.Ints()
		p.scales = r.Ints()
	default:
		return nil, colcodec.ErrDamaged
	}
	if r.Close() != nil || r.Rows != rows {
		return nil, colcodec.ErrDamaged
	}
	switch {
	case form == formLargeDecimals:
		return p, p.decodeLarge()
	case p.ints != nil:
		p.least, p.most = p.ints.Bounds()
		p.bytes = max(len(encoded), p.ints.Bytes())
	case p.floats != nil:
		p.bytes = max(len(encoded), p.floats.Bytes())
	default:
		p.bytes = p.texts.Bytes() + p.openDictionary()
	}
	return p, nil
}

// openDictionary returns the memory that the dictionary takes. It keeps one that a splice has not extended.
func (p *Packed) openDictionary() int {
	if !p.texts.HasDictionary() {
		return 0
	}
	n := len(p.texts.Offsets) - 1
	if p.dictionary == nil || len(p.dictionary.S) < n {
		p.dictionary = NewVector(p.of, n)
		p.dictionary.Null[0] = true
		p.texts.Entries(p.dictionary.S, UpTo(n))
	}
	return 17 * n
}

func (p *Packed) decodeLarge() error {
	texts := make([]string, p.rows)
	p.texts.Pick(texts, UpTo(p.rows))
	p.large, p.texts = make([]Decimal, p.rows), nil
	for i, s := range texts {
		if b := []byte(s); len(b) > 4 {
			p.large[i] = decodeDecimal(b[4:], types.Int32(b[:4]))
		} else if len(b) > 0 {
			return colcodec.ErrDamaged
		}
		p.bytes += p.large[i].bytes()
	}
	return nil
}

// Type returns the type of the values.
func (p *Packed) Type() *types.Type { return p.of }

// Unpack gives the vector.
func (p *Packed) Unpack() *Vector { return p.Pick(UpTo(p.rows)) }

// neverNull is the Null of every picked vector whose column has no NULL. Nothing writes to it.
var neverNull [colcodec.MaxRows]bool

// Pick unpacks some rows, in rising order.
func (p *Packed) Pick(rows []int32) *Vector {
	n := len(rows)
	v := &Vector{Type: p.of, Class: p.class, Null: neverNull[:n:n]}
	if p.nulls != nil && n > 0 && int(rows[n-1]-rows[0]) == n-1 {
		v.Null = cut(p.nulls, int(rows[0]), int(rows[0])+n)
	} else if p.nulls != nil {
		v.Null = PickFrom(p.nulls, rows, true)
	}
	switch {
	case p.class == Ints:
		v.I = make([]int64, n)
		p.ints.Pick(v.I, rows)
	case p.class == Floats:
		v.F = make([]float64, n)
		p.floats.Pick(v.F, rows)
	case p.large != nil:
		v.D = PickFrom(p.large, rows, Decimal{})
	case p.class == Decimals:
		v.D = p.pickDecimals(rows)
	case p.dictionary != nil:
		v.codes, v.dictionary = make([]int32, n), p.dictionary
		p.texts.PickCodes(v.codes, rows)
		v.S = PickFrom(p.dictionary.S, v.codes, "")
	default:
		v.S = make([]string, n)
		p.texts.Entries(v.S, rows)
	}
	return v
}

func (p *Packed) pickDecimals(rows []int32) []Decimal {
	all := make([]Decimal, len(rows))
	var digits, scales [256]int64
	for at := 0; at < len(rows); at += len(digits) {
		part := rows[at:min(at+len(digits), len(rows))]
		p.ints.Pick(digits[:], part)
		if at == 0 || p.nulls != nil || !p.hasOneScale() {
			p.scales.Pick(scales[:], part)
		}
		for i := range part {
			all[at+i].small, all[at+i].scale = digits[i], int32(scales[i])
		}
	}
	return all
}

func (p *Packed) hasOneScale() bool {
	least, most := p.scales.Bounds()
	return least == most
}

// Bytes is the memory that it holds.
func (p *Packed) Bytes() int { return p.bytes + len(p.nulls) }

// asInt returns a constant as it would be stored among p.ints, if it can be.
func (p *Packed) asInt(constant *Vector) (n int64, ok bool) {
	switch {
	case p.ints == nil || constant.Class != p.class || constant.Null[0]:
		return 0, false
	case p.class == Ints:
		return constant.I[0], true
	}
	d := constant.D[0]
	scale, _ := p.scales.Bounds()
	if !p.hasOneScale() || scale < int64(d.scale) || scale > int64(d.scale)+smallDigits {
		return 0, false
	}
	d = d.widen(int32(scale))
	return d.small, d.large == nil
}

// HasNulls reports whether any value is NULL.
func (p *Packed) HasNulls() bool { return p.nulls != nil }

package eval

import (
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes/colcodec"
)

// Splice returns a column of the listed parts, which is p itself if no value differs. The parts of p ascend, and the
// others cover fresh in order. It keeps nothing of the page that the fresh texts came in. Bounds and HasNulls stay exact.
func (p *Packed) Splice(parts []colcodec.Part, fresh *Vector) *Packed {
	s := &colcodec.Splice{Parts: parts, OldRows: p.rows, FreshNulls: fresh.Null}
	for _, part := range parts {
		s.Rows += part.Len()
	}
	if s.Rows == p.rows && p.unchangedBy(parts, fresh) {
		return p
	}
	if s.Rows == len(fresh.Null) {
		return Pack(fresh)
	}
	all := Vector{Type: p.of, Class: p.class, Null: NoNulls(s.Rows)}
	if nulls := p.nulls; nulls != nil || fresh.HasNulls() {
		if nulls == nil {
			nulls = NoNulls(p.rows)
		}
		if all.Null = colcodec.SpliceList(s, nulls, fresh.Null); all.HasNulls() {
			s.Nulls = all.Null
		}
	}
	if out := p.spliceSections(s, fresh); out != nil {
		return out
	}
	switch old := p.Unpack(); p.class {
	case Floats:
		all.F = colcodec.SpliceList(s, old.F, fresh.F)
	case Decimals:
		all.D = colcodec.SpliceList(s, old.D, fresh.D)
	default:
		all.S = colcodec.SpliceList(s, old.S, fresh.S)
	}
	return Pack(&all)
}

// unchangedBy reports whether a splice with as many rows as p moves no row, and replaces values only by the same.
func (p *Packed) unchangedBy(parts []colcodec.Part, fresh *Vector) bool {
	rows, at := make([]int32, 0, len(fresh.Null)), int32(0)
	for _, part := range parts {
		if !part.Fresh && part.From != at {
			return false
		}
		end := at + int32(part.Len())
		for ; part.Fresh && at < end; at++ {
			rows = append(rows, at)
		}
		at = end
	}
	return identicalVectors(p.Pick(rows), fresh)
}

// identicalVectors compares the forms of values too: 0 differs from -0, and 1.0 from 1.00.
func identicalVectors(a, b *Vector) bool {
	same := slices.Equal(a.Null, b.Null)
	for i := 0; same && i < len(a.Null); i++ {
		switch {
		case a.Null[i]:
		case a.Class == Ints:
			same = a.I[i] == b.I[i]
		case a.Class == Floats:
			same = math.Float64bits(a.F[i]) == math.Float64bits(b.F[i])
		case a.Class == Decimals:
			c, d := a.D[i], b.D[i]
			same = c == d || c.scale == d.scale && c.large != nil && d.large != nil && c.large.Cmp(d.large) == 0
		default:
			same = a.S[i] == b.S[i]
		}
	}
	return same
}

// spliceSections returns nil if the fresh values need another form of column, which integers never do.
func (p *Packed) spliceSections(s *colcodec.Splice, fresh *Vector) *Packed {
	out := &Packed{of: p.of, class: p.class, rows: s.Rows, nulls: s.Nulls, dictionary: p.dictionary}
	switch {
	case p.class == Ints:
		out.ints = s.Ints(p.ints, fresh.I)
	case p.class == Floats:
		if out.floats = s.Floats(p.floats, fresh.F); out.floats == nil {
			return nil
		}
		out.bytes = out.floats.Bytes()
	case p.class == Strings:
		if out.texts = s.Texts(p.texts, fresh.S, max(smallDictionary, s.Rows/2)); out.texts == nil {
			return nil
		}
		out.bytes = out.texts.Bytes() + out.openDictionary()
	case p.large != nil:
		out.large = colcodec.SpliceList(s, p.large, fresh.D)
		for _, d := range out.large {
			out.bytes += d.bytes()
		}
	default:
		digits, scales := make([]int64, len(fresh.D)), make([]int64, len(fresh.D))
		for i, d := range fresh.D {
			if d.large != nil {
				return nil
			}
			digits[i], scales[i] = d.small, int64(d.scale)
		}
		out.ints, out.scales = s.Ints(p.ints, digits), s.Ints(p.scales, scales)
		out.bytes = out.scales.Bytes()
	}
	if out.ints != nil {
		out.least, out.most = out.ints.Bounds()
		out.bytes += out.ints.Bytes()
	}
	return out
}

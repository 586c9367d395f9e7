package colcodec

import (
	"encoding/binary"
	"hash/maphash"
	"math"
	"slices"
	"strings"
)

// Part is the rows [From, To) of a section that is spliced, or of the fresh values that go into it.
type Part struct {
	From, To int32
	Fresh    bool
}

// Len returns the number of rows.
func (p Part) Len() int { return int(p.To - p.From) }

// Splice makes new sections of some rows of opened ones and of fresh values. It copies the packed bits of the old rows
// without decoding them, and changes neither the old section nor the fresh values.
type Splice struct {
	Parts         []Part // The old parts ascend, and are not all empty. The others cover the fresh values in order.
	OldRows, Rows int
	FreshNulls    []bool
	Nulls         []bool // of the result; nil: there are none
}

// SpliceList splices values that are not packed.
func SpliceList[T any](s *Splice, old, fresh []T) []T {
	out := make([]T, 0, s.Rows)
	for _, part := range s.Parts {
		from := old
		if part.Fresh {
			from = fresh
		}
		out = append(out, from[part.From:part.To]...)
	}
	return out
}

// store writes at least 57 bits from a bit's position on, or 64 from a byte's. It keeps only the bits before them.
func store(codes []byte, bit uint, word uint64) {
	to := codes[bit/8 : bit/8+8]
	binary.LittleEndian.PutUint64(to, uint64(to[0])&(1<<(bit%8)-1)|word<<(bit%8))
}

// copyBits copies n bits, and may overwrite the 64 behind them. Unless both positions are at bytes, src has padding.
func copyBits(dst []byte, to uint, src []byte, from, n uint) {
	if head := -to % 8; head > 0 {
		if store(dst, to, load(src, from)); n <= widestPacked {
			return
		}
		to, from, n = to+head, from+head, n-head
	}
	dst, src = dst[to/8:], src[from/8:]
	size, shift, at := (n+7)/8, from%8, uint(0)
	if shift == 0 {
		copy(dst, src[:size])
		return
	}
	for ; at+28 <= size; at += 28 { // Each shifted word has seven whole bytes.
		d, s := (*[29]byte)(dst[at:at+29]), (*[29]byte)(src[at:at+29])
		binary.LittleEndian.PutUint64(d[0:], binary.LittleEndian.Uint64(s[0:])>>shift)
		binary.LittleEndian.PutUint64(d[7:], binary.LittleEndian.Uint64(s[7:])>>shift)
		binary.LittleEndian.PutUint64(d[14:], binary.LittleEndian.Uint64(s[14:])>>shift)
		binary.LittleEndian.PutUint64(d[21:], binary.LittleEndian.Uint64(s[21:])>>shift)
	}
	for ; at < size; at += 7 {
		binary.LittleEndian.PutUint64(dst[at:], binary.LittleEndian.Uint64(src[at:])>>shift)
	}
}

// inFrame splices fresh values that fit the old frame.
func (s *Splice) inFrame(old packed, fresh []int64) packed {
	p, step, bit := old, divisorOf(old.step), uint(0)
	if p.codes = make([]byte, packedBytes(s.Rows, p.width)+padding); p.width == 0 {
		return p
	}
	for _, part := range s.Parts {
		if !part.Fresh {
			n := uint(part.Len()) * p.width
			copyBits(p.codes, bit, old.codes, uint(part.From)*p.width, n)
			bit += n
			continue
		}
		for _, v := range fresh[part.From:part.To] {
			code := step.quotient(uint64(v - p.base))
			store(p.codes, bit, code)
			bit, p.largest = bit+p.width, max(p.largest, code)
		}
	}
	return p
}

// packed splices any fresh values. The values of the result's missing rows don't matter; nil: there are none.
func (s *Splice) packed(old packed, fresh []int64, missing []bool) packed {
	step := divisorOf(old.step)
	limit := min(step.limit, old.mask())
	if !slices.ContainsFunc(fresh, func(v int64) bool { return v < old.base || step.quotient(uint64(v-old.base)) > limit }) {
		return s.inFrame(old, fresh)
	}
	room := intLists.take(s.Rows)
	defer intLists.release(room)
	values, rest := *room, *room
	for _, part := range s.Parts {
		if part.Fresh {
			copy(rest, fresh[part.From:part.To])
		} else {
			read(&old, rest[:part.Len()], int(part.From))
		}
		rest = rest[part.Len():]
	}
	if missing != nil {
		fillGaps(values, missing)
	}
	return frameOf(values).withRoom().holding(values)
}

// withRoom leaves an eighth of the range free on each side, at the cost of at most one bit. Values that keep rising or
// falling thus seldom need another frame.
func (p packed) withRoom() packed {
	if p.width < widestPacked {
		p.width = widthOf(p.largest + p.largest/4)
	}
	below := min((p.mask()-p.largest)/2, (uint64(p.base)+1<<63)/p.step) // The base must not overflow.
	p.base, p.largest = p.base-int64(below*p.step), p.largest+below
	return p
}

// Ints splices a section of integers. Its bounds stay exact.
func (s *Splice) Ints(old *Ints, fresh []int64) *Ints {
	room := intLists.take(len(fresh))
	defer intLists.release(room)
	c := &Ints{nulls: s.Nulls, least: math.MaxInt64, most: math.MinInt64}
	for i, v := range fresh {
		if s.FreshNulls[i] {
			v = old.values.base
		} else {
			c.least, c.most = min(c.least, v), max(c.most, v)
		}
		(*room)[i] = v
	}
	c.values = s.packed(old.values, *room, s.Nulls)

	least, most := s.boundsOfDropped(old)
	if least != old.least {
		c.least = min(c.least, old.least)
	}
	if most != old.most {
		c.most = max(c.most, old.most)
	}
	// If an extreme row has gone, the search ends at another row with its value.
	const step = 64
	for at := 0; at < s.Rows && (c.least > old.least || c.most < old.most); at += step {
		c.least, c.most = c.widen(c.least, c.most, at, min(at+step, s.Rows))
	}
	return c
}

// boundsOfDropped returns the bounds of the old rows that are in no part.
func (s *Splice) boundsOfDropped(old *Ints) (least, most int64) {
	least, most = math.MaxInt64, math.MinInt64
	next := 0
	for _, part := range s.Parts {
		if !part.Fresh {
			least, most = old.widen(least, most, next, int(part.From))
			next = int(part.To)
		}
	}
	return old.widen(least, most, next, s.OldRows)
}

// widen extends some bounds by the values of the rows [from, to).
func (c *Ints) widen(least, most int64, from, to int) (int64, int64) {
	p, mask := &c.values, c.values.mask()
	for r := from; r < to; r++ {
		if c.nulls == nil || !c.nulls[r] {
			v := p.base + int64(load(p.codes, uint(r)*p.width)&mask*p.step)
			least, most = min(least, v), max(most, v)
		}
	}
	return least, most
}

// Floats splices a section of doubles. It returns nil if too many values don't fit the section's exponent.
func (s *Splice) Floats(old *Floats, fresh []float64) *Floats {
	room := intLists.take(len(fresh))
	defer intLists.release(room)
	c, stored := &Floats{unit: old.unit, nulls: s.Nulls}, *room
	if c.unit == 0 {
		for i, v := range fresh {
			stored[i] = int64(math.Float64bits(v))
		}
		c.values = s.inFrame(old.values, stored)
		return c
	}
	c.exceptionRows, c.exceptionBits = make([]int64, 0, len(old.exceptionRows)), make([]int64, 0, len(old.exceptionRows))
	except := func(row, bits int64) {
		c.exceptionRows, c.exceptionBits = append(c.exceptionRows, row), append(c.exceptionBits, bits)
	}
	at, e := int64(0), 0
	for _, part := range s.Parts {
		from, to := int64(part.From), int64(part.To)
		for i := from; part.Fresh && i < to; i++ {
			stored[i] = old.values.base
			if s.FreshNulls[i] {
				continue
			}
			if n, exact := scale(fresh[i], c.unit); exact {
				stored[i] = n
			} else {
				except(at+i-from, int64(math.Float64bits(fresh[i])))
			}
		}
		for ; !part.Fresh && e < len(old.exceptionRows) && old.exceptionRows[e] < to; e++ {
			if row := old.exceptionRows[e]; row >= from {
				except(at+row-from, old.exceptionBits[e])
			}
		}
		at += to - from
	}
	if len(c.exceptionRows) > s.Rows/rowsPerException {
		return nil
	}
	c.values = s.packed(old.values, stored, s.Nulls)
	return c
}

// Texts splices a section of texts. A dictionary keeps all its entries in their places, also those that no row has any
// more. Texts returns nil if the dictionary would grow beyond so many distinct texts, or to about twice its first size,
// or if the section would exceed MaxTextBytes.
func (s *Splice) Texts(old *Texts, fresh []string, distinct int) *Texts {
	if !old.HasDictionary() {
		return s.plainTexts(old, fresh)
	}
	room := intLists.take(len(fresh))
	defer intLists.release(room)
	c, codes := *old, *room
	if c.slots == nil {
		c.index(1)
	}
	var added []string
	addedCodes, entries := map[string]int64{}, len(c.Offsets)-1
	for i, text := range fresh {
		if codes[i] = 0; s.FreshNulls[i] {
			continue
		}
		if codes[i] = int64(*c.slotOf(text)); codes[i] != 0 {
			continue
		}
		if addedCodes[text] == 0 {
			addedCodes[text] = int64(entries + len(added))
			added, c.added = append(added, text), c.added+len(text)
		}
		codes[i] = addedCodes[text]
	}
	if added != nil {
		first := len(old.All) - old.added
		if entries-1+len(added) > min(distinct, MaxDictionary) || c.added > min(first+s.Rows, MaxTextBytes-first) {
			return nil
		}
		c.All, c.Offsets = c.All+strings.Clone(strings.Join(added, "")), slices.Clip(c.Offsets)
		for _, text := range added {
			c.Offsets = append(c.Offsets, c.Offsets[len(c.Offsets)-1]+uint32(len(text)))
		}
		c.index(entries)
	}
	spliced := s.packed(*old.codes, codes, nil)
	c.codes = &spliced
	return &c
}

// index replaces the slots by a copy that also has the entries from one on.
func (c *Texts) index(from int) {
	entries := len(c.Offsets) - 1
	if 2*entries <= len(c.slots) {
		c.slots = slices.Clone(c.slots)
	} else {
		c.slots, from = slotsFor(entries), 1
	}
	for e := from; e < entries; e++ {
		*c.slotOf(c.All[c.Offsets[e]:c.Offsets[e+1]]) = uint16(e)
	}
}

// slotOf returns the slot that has a text's entry, or the free one where it belongs.
func (c *Texts) slotOf(text string) *uint16 {
	for at := maphash.String(textSeed, text); ; at++ {
		slot := &c.slots[at&uint64(len(c.slots)-1)]
		if e := *slot; e == 0 || c.All[c.Offsets[e]:c.Offsets[e+1]] == text {
			return slot
		}
	}
}

func (s *Splice) plainTexts(old *Texts, fresh []string) *Texts {
	pieces, offsets := make([]string, 0, len(s.Parts)+len(fresh)+1), make([]uint32, s.Rows+1)
	rest, total := offsets[1:], 0
	for _, part := range s.Parts {
		ends := rest[:part.Len()]
		if rest = rest[len(ends):]; part.Fresh {
			for i := part.From; i < part.To; i++ {
				if !s.FreshNulls[i] {
					pieces, total = append(pieces, fresh[i]), total+len(fresh[i])
				}
				ends[i-part.From] = uint32(total)
			}
			continue
		}
		from, to := old.Offsets[part.From], old.Offsets[part.To]
		moveOffsets(ends, old.Offsets[part.From+1:], uint32(total)-from)
		pieces, total = append(pieces, old.All[from:to]), total+int(to-from)
	}
	if total > MaxTextBytes {
		return nil
	}
	// Join would not copy a single piece, which would keep all of the old texts in memory.
	return &Texts{All: strings.Join(append(pieces, ""), ""), Offsets: offsets}
}

// moveOffsets fills dst with the first offsets of src, plus a distance modulo 2^32.
func moveOffsets(dst, src []uint32, by uint32) {
	for i, offset := range src[:len(dst)] {
		dst[i] = offset + by
	}
}

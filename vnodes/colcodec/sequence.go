package colcodec

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"
	"sync"

	"github.com/klauspost/compress/huff0"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
)

// A sequence is a list of integers that is always decoded whole, such as the values of one series over time. It is
// smaller than a section of a chunk: it has no padding, its outliers don't widen the other values, and its codes may
// have a Huffman code. The reader knows the number of values. An empty sequence has no bytes.
//
//	| mode u8 | [first value varint] | base varint | [step uvarint] | [width u8 | codes] | [outliers] |
//
//	mode      bit 0  the items are the differences between the values, one fewer than those
//	          bit 1  there is a step, else it is 1
//	          bit 2  there are codes, else all are 0
//	          bit 3  there are outliers
//	          bit 4  in place of codes and outliers there are classes (sequenceclasses.go)
//	codes     packed as in bits.go; or with width 0: | length uvarint | a huff0 block of one byte for each item |
//	outliers  | n uvarint | n × (items since the previous outlier uvarint | code varint) |
//
// Item i is base + step × code i, modulo 2^64. A huff0 block has four streams from fourStreams items on, else one.
const (
	modeDeltas = 1 << iota
	modeStep
	modeCodes
	modeOutliers
	modeClasses
	modesKnown = 1<<iota - 1

	minHuffman  = 48 // items
	fourStreams = 256
	outlierBits = 16 // that an outlier costs, besides its own
)

// Sequencer writes sequences. Its zero value is ready, and it keeps its memory for the next call.
type Sequencer struct {
	// Dense spends more time for fewer bytes.
	Dense bool
	// Extended lets it use classes, corrections and dictionaries too, which releases before 0.6.0 cannot read.
	Extended bool

	plain, deltas      plan
	scaled             []int64
	bytes              []byte
	corrections, spare []int64
	other              []byte
}

// plan is one way to write some items: each is centre + step × its quotient.
type plan struct {
	quotients    []int64
	centre, step int64
	width        int // a quotient whose zigzag form has more bits is an outlier
	bits         int // an estimate of the size
}

func zigzag(n int64) uint64 { return uint64(n<<1) ^ uint64(n>>63) }

// choose fills a plan whose quotients hold the items.
func (p *plan) choose() {
	items := p.quotients
	var room [9]int64
	sample := room[:min(len(room), len(items))]
	for i := range sample {
		sample[i] = items[i*len(items)/len(sample)]
	}
	slices.Sort(sample)
	p.centre = sample[len(sample)/2]
	step := uint64(0)
	for i := range items {
		items[i] -= p.centre
		for rest := uint64(max(items[i], -items[i])); step != 1 && rest != 0 && rest != step; {
			step, rest = rest, step%rest
		}
	}
	if p.step = max(int64(step), 1); p.step > 1 {
		for i := range items {
			items[i] /= p.step
		}
	}
	var lengths [65]int32
	all := uint64(0)
	for _, q := range items {
		lengths[bits.Len64(zigzag(q))]++
		all |= zigzag(q)
	}
	p.bits = math.MaxInt
	for width, outliers := bits.Len64(all), 0; width >= 0; width-- {
		if size := width*len(items) + outliers; size < p.bits {
			p.width, p.bits = width, size
		}
		outliers += int(lengths[width]) * (outlierBits + width*8/7)
	}
}

// frame returns the least and the greatest quotient that are no outliers at a width. The centre's is among them.
func (p *plan) frame(width int) (least, most int64, outliers int) {
	for _, q := range p.quotients {
		if bits.Len64(zigzag(q)) > width {
			outliers++
		} else {
			least, most = min(least, q), max(most, q)
		}
	}
	return least, most, outliers
}

// AppendInts writes a sequence of at most MaxRows values.
func (s *Sequencer) AppendInts(dst []byte, values []int64) []byte {
	if len(values) == 0 {
		return dst
	}
	at := len(dst)
	if dst = s.appendCodes(dst, values); s.Extended && len(values) >= minHuffman && 8*(len(dst)-at) >= worthClasses*len(values) {
		end := len(dst)
		dst = smallerOf(s.appendClasses(dst, values), at, end)
	}
	return dst
}

// smallerOf keeps one of the two encodings b[at:middle] and b[middle:]. The second has to save enough for being slower.
func smallerOf(b []byte, at, middle int) []byte {
	if first, second := middle-at, len(b)-middle; second == 0 || second > first-first/32 {
		return b[:middle]
	}
	return append(b[:at], b[middle:]...)
}

func (s *Sequencer) appendCodes(dst []byte, values []int64) []byte {
	p, at := &s.plain, len(dst)
	p.quotients = append(p.quotients[:0], values...)
	p.choose()
	dst, s.deltas.quotients = append(dst, 0), s.deltas.quotients[:0]
	if d := &s.deltas; p.bits > 0 && len(values) > 1 {
		d.quotients = append(d.quotients[:0], values[1:]...)
		for i := range d.quotients {
			d.quotients[i] -= values[i]
		}
		if d.choose(); d.bits+8 < p.bits {
			p, dst[at] = d, modeDeltas
			dst = binary.AppendVarint(dst, values[0])
		}
	}
	if s.Dense && p.width > 0 && p.width <= 8 && len(p.quotients) >= minHuffman {
		if out, ok := s.appendHuffman(dst, at, p); ok {
			return out
		}
	}
	least, most, outliers := p.frame(p.width)
	dst = p.appendBase(dst, at, least)
	if most != least {
		dst[at] |= modeCodes
		frame := packed{base: least, step: 1, width: widthOf(uint64(most - least))}
		dst = frame.appendCodes(append(dst, byte(frame.width)), s.clamped(p, least, most, outliers))
	}
	return p.appendOutliers(dst, at, least, most, outliers)
}

// clamped returns the quotients with 0 in place of the outliers.
func (s *Sequencer) clamped(p *plan, least, most int64, outliers int) []int64 {
	if outliers == 0 {
		return p.quotients
	}
	s.spare = append(s.spare[:0], p.quotients...)
	for i, q := range s.spare {
		if q < least || q > most {
			s.spare[i] = 0
		}
	}
	return s.spare
}

func (p *plan) appendBase(dst []byte, mode int, least int64) []byte {
	dst = binary.AppendVarint(dst, p.centre+least*p.step)
	if p.step > 1 {
		dst[mode] |= modeStep
		dst = binary.AppendUvarint(dst, uint64(p.step))
	}
	return dst
}

func (p *plan) appendOutliers(dst []byte, mode int, least, most int64, outliers int) []byte {
	if outliers == 0 {
		return dst
	}
	dst[mode] |= modeOutliers
	dst = binary.AppendUvarint(dst, uint64(outliers))
	next := 0
	for i, q := range p.quotients {
		if q < least || q > most {
			dst = binary.AppendVarint(binary.AppendUvarint(dst, uint64(i-next)), q-least)
			next = i + 1
		}
	}
	return dst
}

// huffman is the memory of one call of package huff0.
type huffman struct {
	huff0.Scratch
	codes []byte
}

var (
	huffmanWriters = sync.Pool{New: func() any { return new(huffman) }}
	huffmanReaders = sync.Pool{New: func() any { return new(huffman) }}
)

func (h *huffman) release(to *sync.Pool) {
	buffers.Spoil(slices.Clip(h.Out))
	buffers.Spoil(slices.Clip(h.codes))
	to.Put(h)
}

func (h *huffman) compress(codes []byte) (block []byte, err error) {
	h.Reuse = huff0.ReusePolicyNone
	compress := huff0.Compress1X
	if len(codes) >= fourStreams {
		compress = huff0.Compress4X
	}
	block, _, err = compress(codes, &h.Scratch)
	return block, err
}

// appendHuffman writes nothing unless it saves a sixteenth.
func (s *Sequencer) appendHuffman(dst []byte, mode int, p *plan) ([]byte, bool) {
	least, most, outliers := p.frame(min(8, p.width+2))
	s.bytes = slices.Grow(s.bytes[:0], len(p.quotients))[:len(p.quotients)]
	for i, q := range s.clamped(p, least, most, outliers) {
		s.bytes[i] = byte(q - least)
	}
	h := huffmanWriters.Get().(*huffman)
	defer h.release(&huffmanWriters)
	block, err := h.compress(s.bytes)
	if err != nil || 8*len(block)+outliers*(outlierBits+8) > p.bits-p.bits/16 {
		return dst, false
	}
	dst = p.appendBase(dst, mode, least)
	dst[mode] |= modeCodes
	dst = append(binary.AppendUvarint(append(dst, 0), uint64(len(block))), block...)
	return p.appendOutliers(dst, mode, least, most, outliers), true
}

// Cursor reads sequences and the numbers between them. After the first damage it returns zeros.
type Cursor struct {
	Rest    []byte
	Damaged bool
}

// Require notes a violation of the format, and reports whether there was none so far.
func (c *Cursor) Require(ok bool) bool {
	c.Damaged = c.Damaged || !ok
	return !c.Damaged
}

// Take returns the next n bytes, or nil.
func (c *Cursor) Take(n int) []byte {
	if !c.Require(n <= len(c.Rest)) {
		return nil
	}
	b := c.Rest[:n]
	c.Rest = c.Rest[n:]
	return b
}

// Byte reads one byte.
func (c *Cursor) Byte() byte {
	if b := c.Take(1); b != nil {
		return b[0]
	}
	return 0
}

// Uvarint reads an unsigned varint.
func (c *Cursor) Uvarint() uint64 {
	if rest := c.Rest; len(rest) > 0 && rest[0] < 0x80 && !c.Damaged {
		c.Rest = rest[1:]
		return uint64(rest[0])
	}
	v, n := binary.Uvarint(c.Rest)
	if !c.Require(n > 0) {
		return 0
	}
	c.Rest = c.Rest[n:]
	return v
}

// Varint reads a signed varint.
func (c *Cursor) Varint() int64 {
	v := c.Uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

// Count reads an unsigned varint up to a limit.
func (c *Cursor) Count(limit int) int {
	if v := c.Uvarint(); c.Require(limit >= 0 && v <= uint64(limit)) {
		return int(v)
	}
	return 0
}

// Sized reads bytes behind their length.
func (c *Cursor) Sized() []byte { return c.Take(c.Count(len(c.Rest))) }

// Ints reads a sequence of len(dst) values.
func (c *Cursor) Ints(dst []int64) {
	if len(dst) == 0 {
		return
	}
	mode, items, step := c.Byte(), dst, int64(1)
	c.Require(mode&^modesKnown == 0)
	if mode&modeDeltas != 0 {
		dst[0], items = c.Varint(), dst[1:]
	}
	base := c.Varint()
	if mode&modeStep != 0 {
		step = int64(c.Uvarint())
	}
	if mode&modeClasses != 0 {
		c.classes(items, base, step)
	} else if mode&modeCodes == 0 {
		for i := range items {
			items[i] = base
		}
	} else if width := uint(c.Byte()); width == 0 {
		c.huffman(items, base, step)
	} else {
		c.unpack(items, packed{base: base, step: uint64(step), width: width})
	}
	if mode&modeOutliers != 0 {
		for n, next := c.Count(len(items)), 0; n > 0; n-- {
			next += c.Count(len(items) - next - 1)
			if code := c.Varint(); !c.Damaged {
				items[next] = base + step*code
			}
			next++
		}
	}
	if mode&modeDeltas != 0 {
		sum := dst[0]
		for i, delta := range items {
			sum += delta
			items[i] = sum
		}
	}
}

func (c *Cursor) unpack(items []int64, p packed) {
	c.Require(p.width <= widestPacked || p.width == 64)
	if p.codes = c.Take(packedBytes(len(items), p.width)); c.Damaged {
		return
	}
	// A multiple of eight codes ends at a byte. The last ones are read from a copy that has the padding.
	front := max(0, len(p.codes)-padding) / int(p.width) * 8
	read(&p, items[:front], 0)
	var tail [2*padding + 64]byte
	copy(tail[:], p.codes[front/8*int(p.width):])
	p.codes = tail[:]
	read(&p, items[front:], 0)
}

func (c *Cursor) huffman(items []int64, base, step int64) {
	block := c.Sized()
	if !c.Require(len(items) >= minHuffman) {
		return
	}
	h := huffmanReaders.Get().(*huffman)
	defer h.release(&huffmanReaders)
	_, streams, err := huff0.ReadTable(block, &h.Scratch)
	if !c.Require(err == nil) {
		return
	}
	h.codes = slices.Grow(h.codes[:0], len(items))
	codes := h.codes[:0:len(items)]
	if len(items) >= fourStreams {
		codes, err = h.Decoder().Decompress4X(codes, streams)
	} else {
		codes, err = h.Decoder().Decompress1X(codes, streams)
	}
	if !c.Require(err == nil && len(codes) == len(items)) {
		return
	}
	for i, code := range codes {
		items[i] = base + step*int64(code)
	}
}

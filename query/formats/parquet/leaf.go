package parquet

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"math/bits"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The types of pages.
const (
	pageV1         = 0
	pageDictionary = 2
	pageV2         = 3
)

// leaf reads the entries of one physical column, a page at a time. An entry is a value or a null, with its levels.
type leaf struct {
	r        *Reader
	physical int64
	width    int // of a value in bytes; 0 for byte arrays and booleans
	max      levels
	typ      *types.Type
	encode   encoder

	chunk          chunk // offset and entries are those of the pages not yet read
	dictionarySize int64
	left           int64 // entries of the page whose levels are not yet read
	defs, reps     func() (uint64, error)
	values         decoder
	at             levels // of the next entry, if ready
	ready          bool

	page, dictionary, offsets, scratch []byte // charged by Reader.resize
}

func newLeaf(r *Reader, e *element, at levels) (*leaf, error) {
	l := &leaf{r: r, physical: e.physical, max: at}
	switch e.physical {
	case physicalBoolean, physicalBytes:
	case physicalInt32, physicalFloat:
		l.width = 4
	case physicalInt64, physicalDouble:
		l.width = 8
	case physicalInt96:
		l.width = 12
	case physicalFixed:
		if e.length <= 0 || e.length > math.MaxInt32 {
			return nil, damaged("the field %.60q has a length of %d", e.name, e.length)
		}
		l.width = int(e.length)
	default:
		return nil, damaged("the field %.60q has no known type", e.name)
	}
	a := e.annotation
	if a.kind == logicalDecimal && (a.scale < -types.MaxDecimalScale || a.scale > types.MaxDecimalScale) {
		return nil, damaged("the decimal %.60q has a scale of %d", e.name, a.scale)
	}
	l.typ, l.encode = scalarOf(e)
	return l, nil
}

// begin moves to another chunk.
func (l *leaf) begin(c chunk) {
	l.chunk, l.dictionarySize, l.left, l.ready = c, 0, 0, false
	l.defs, l.reps, l.values = nil, nil, nil
	for _, buf := range []*[]byte{&l.page, &l.dictionary, &l.offsets, &l.scratch} {
		l.r.free(buf)
	}
}

// more reports whether the chunk has another entry.
func (l *leaf) more() bool { return l.ready || l.left > 0 || l.chunk.entries > 0 }

// peek reads the levels of the next entry into l.at.
func (l *leaf) peek() (err error) {
	if l.ready {
		return nil
	}
	if !l.more() {
		return damaged("a column has fewer values than its row group has rows")
	}
	for l.left == 0 {
		if err := l.readPage(); err != nil {
			return err
		}
	}
	l.left--
	l.ready = true
	if l.at.def, err = readLevel(l.defs, l.max.def); err == nil {
		l.at.rep, err = readLevel(l.reps, l.max.rep)
	}
	return err
}

func readLevel(next func() (uint64, error), most int) (int, error) {
	if most == 0 {
		return 0, nil
	}
	level, err := next()
	if err == nil && level > uint64(most) {
		err = errLevels
	}
	return int(level), err
}

var errLevels = damaged("the nesting of its values contradicts its schema")

// take consumes the next entry, which must have the given levels.
func (l *leaf) take(want levels) error {
	if err := l.peek(); err != nil {
		return err
	}
	l.ready = false
	if l.at != want {
		return errLevels
	}
	return nil
}

type pageHeader struct {
	kind, size, stored int64 // the sizes are those after and before decompression
	crc                int64
	hasCRC             bool
	entries, encoding  int64

	// Of version 1, the encodings of the levels. Of version 2, their sizes: they are not compressed.
	defs, reps   int64
	uncompressed bool
}

func parsePageHeader(t *thrift) (h pageHeader) {
	t.fields(func(id int64) {
		var members []*int64 // by their ids, from 1
		switch id {
		case 1:
			h.kind = t.int()
		case 2:
			h.size = t.int()
		case 3:
			h.stored = t.int()
		case 4:
			h.crc, h.hasCRC = t.int(), true
		case 5:
			members = []*int64{&h.entries, &h.encoding, &h.defs, &h.reps}
		case 7:
			members = []*int64{&h.entries, &h.encoding}
		case 8:
			members = []*int64{&h.entries, nil, nil, &h.encoding, &h.defs, &h.reps}
		}
		if members == nil {
			return
		}
		t.fields(func(member int64) {
			if member >= 1 && member <= int64(len(members)) && members[member-1] != nil {
				*members[member-1] = t.int()
			} else if id == 8 && member == 7 {
				h.uncompressed = !t.bool()
			}
		})
	})
	return h
}

// headerWindow is how many bytes readHeader tries first.
var headerWindow = sizes.Vary[int64]("parquet.headerWindow", 512, 1)

// readHeader reads a page's header. Its length isn't stored, so ever more is read until it fits.
func (l *leaf) readHeader() (pageHeader, error) {
	r := l.r
	if l.chunk.offset < 4 || l.chunk.offset >= r.size {
		return pageHeader{}, damaged("a page is outside the file")
	}
	left := r.size - l.chunk.offset
	for window := headerWindow; ; window *= 8 {
		if err := r.resize(&r.stored, min(window, left)); err != nil {
			return pageHeader{}, err
		}
		if err := r.readAt(r.stored, l.chunk.offset); err != nil {
			return pageHeader{}, err
		}
		t := &thrift{b: r.stored, kind: thriftStruct}
		h := parsePageHeader(t)
		if !t.truncated() || window >= left {
			l.chunk.offset += int64(len(r.stored) - len(t.b))
			return h, t.err
		}
	}
}

func (l *leaf) readPage() error {
	r := l.r
	if err := r.ctx.Err(); err != nil {
		return err
	}
	h, err := l.readHeader()
	if err != nil {
		return err
	}
	if h.stored < 0 || h.stored > r.size-l.chunk.offset || h.size < 0 || h.size > math.MaxInt32 || h.entries < 0 {
		return damaged("a page has an impossible size")
	}
	if err := r.resize(&r.stored, h.stored); err != nil {
		return fmt.Errorf("a page has %d bytes: %w", h.stored, err)
	}
	if err := r.readAt(r.stored, l.chunk.offset); err != nil {
		return err
	}
	l.chunk.offset += h.stored
	if h.hasCRC && crc32.ChecksumIEEE(r.stored) != uint32(h.crc) {
		return damaged("a page does not match its checksum")
	}
	switch h.kind {
	case pageDictionary:
		return l.readDictionary(h)
	case pageV1, pageV2:
		return l.readData(h)
	}
	return nil
}

// expand decompresses the stored page, whose first bytes may be stored as they are.
func (l *leaf) expand(into *[]byte, h pageHeader, raw int64) error {
	if err := l.r.resize(into, h.size); err != nil {
		return fmt.Errorf("a page expands to %d bytes: %w", h.size, err)
	}
	codec := l.chunk.codec
	if h.uncompressed {
		codec = codecNone
	}
	copy(*into, l.r.stored[:raw])
	return l.r.decompress(codec, (*into)[raw:], l.r.stored[raw:])
}

func (l *leaf) readDictionary(h pageHeader) error {
	least := int64(l.width)
	if least == 0 {
		least = 4
	}
	if h.entries > h.size/least || h.encoding != encodingPlain && h.encoding != encodingPlainDictionary {
		return damaged("a dictionary has an invalid header")
	}
	if err := l.expand(&l.dictionary, h, 0); err != nil {
		return err
	}
	l.dictionarySize = h.entries
	if l.width > 0 {
		return nil
	}
	if err := l.r.resize(&l.offsets, 4*h.entries); err != nil {
		return err
	}
	rest := l.dictionary
	for i := range h.entries {
		binary.LittleEndian.PutUint32(l.offsets[4*i:], uint32(len(l.dictionary)-len(rest)))
		var err error
		if _, rest, err = cutPrefixed(rest); err != nil {
			return err
		}
	}
	return nil
}

// readData reads a page of repetition levels, definition levels and values.
func (l *leaf) readData(h pageHeader) (err error) {
	if h.entries > l.chunk.entries {
		return damaged("a page has more values than its column")
	}
	raw := int64(0)
	if h.kind == pageV2 {
		room := min(h.size, h.stored)
		if h.reps < 0 || h.defs < 0 || h.reps > room || h.defs > room-h.reps {
			return damaged("the levels of a page are longer than the page")
		}
		raw = h.reps + h.defs
	}
	if err := l.expand(&l.page, h, raw); err != nil {
		return err
	}
	b := l.page
	if l.reps, b, err = cutLevels(b, h, h.reps, l.max.rep); err != nil {
		return err
	}
	if l.defs, b, err = cutLevels(b, h, h.defs, l.max.def); err != nil {
		return err
	}
	l.left = h.entries
	l.chunk.entries -= h.entries
	l.values, err = l.decoder(h.encoding, b)
	return err
}

// cutLevels cuts one kind of levels from the front of a page. how is their size or encoding: see pageHeader.
func cutLevels(b []byte, h pageHeader, how int64, most int) (next func() (uint64, error), rest []byte, err error) {
	width := uint64(bits.Len(uint(most)))
	switch {
	case h.kind == pageV2:
		return (&runs{b: b[:how], width: width}).next, b[how:], nil
	case most == 0:
		return nil, b, nil
	case how == encodingRLE:
		own, rest, err := cutPrefixed(b)
		return (&runs{b: own, width: width}).next, rest, err
	case how == encodingBitPacked && uint64(h.entries) <= 8*uint64(len(b))/width:
		size := (uint64(h.entries)*width + 7) / 8
		return oldPacked(b[:size], width), b[size:], nil
	}
	return nil, nil, errLevels
}

package parquet

import (
	"encoding/binary"
	"fmt"
)

// The encodings. Each decoder yields one value at a time, so a count in the file never decides an allocation.
const (
	encodingPlain           = 0
	encodingPlainDictionary = 2
	encodingRLE             = 3
	encodingBitPacked       = 4
	encodingDelta           = 5
	encodingDeltaLength     = 6
	encodingDeltaBytes      = 7
	encodingDictionary      = 8
	encodingStreamSplit     = 9
)

// decoder returns the next value of a page in PLAIN form, without a length. The bytes hold until the next call.
type decoder func() ([]byte, error)

// bitsAt reads width bits from a bit position, the least significant first.
func bitsAt(b []byte, position, width uint64) (uint64, error) {
	if position+width > 8*uint64(len(b)) {
		return 0, errShort
	}
	v := uint64(0)
	for got := uint64(0); got < width; {
		at := position + got
		v |= uint64(b[at/8]>>(at%8)) << got
		got += 8 - at%8
	}
	return v & (1<<width - 1), nil
}

// cutPrefixed cuts bytes that have their length, in 4 bytes, before them.
func cutPrefixed(b []byte) (value, rest []byte, err error) {
	if len(b) < 4 || uint64(binary.LittleEndian.Uint32(b)) > uint64(len(b)-4) {
		return nil, nil, errShort
	}
	end := 4 + int(binary.LittleEndian.Uint32(b))
	return b[4:end], b[end:], nil
}

// runs decodes the hybrid of run-length encoding and bit packing:
//
//	(count<<1 | 0):varint value   or   (count/8<<1 | 1):varint packed values
type runs struct {
	b        []byte
	width    uint64
	left     uint64 // values in the current run
	value    uint64
	packed   []byte // nil in a run of one value
	position uint64
}

func (r *runs) next() (uint64, error) {
	for r.left == 0 {
		if err := r.nextRun(); err != nil {
			return 0, err
		}
	}
	r.left--
	if r.packed == nil {
		return r.value, nil
	}
	r.position += r.width
	return bitsAt(r.packed, r.position-r.width, r.width)
}

func (r *runs) nextRun() (err error) {
	head, n := binary.Uvarint(r.b)
	if n <= 0 || head >= 1<<33 {
		return errShort
	}
	r.b = r.b[n:]
	size := (r.width + 7) / 8
	if head&1 == 1 {
		size = min(head>>1*r.width, uint64(len(r.b))) // some writers don't pad the last run
		r.left, r.packed, r.position = head>>1*8, r.b[:size], 0
	} else {
		r.left, r.packed = head>>1, nil
		if r.value, err = bitsAt(r.b, 0, 8*size); err != nil {
			return err
		}
	}
	r.b = r.b[size:]
	return nil
}

// oldPacked decodes levels in the deprecated encoding BIT_PACKED, which has the most significant bit first.
func oldPacked(b []byte, width uint64) func() (uint64, error) {
	position := uint64(0)
	return func() (v uint64, err error) {
		if position+width > 8*uint64(len(b)) {
			return 0, errShort
		}
		for range width {
			v = v<<1 | uint64(b[position/8]>>(7-position%8)&1)
			position++
		}
		return v, nil
	}
}

// deltas decodes DELTA_BINARY_PACKED:
//
//	values a block, miniblocks a block, count, first value; then blocks: least delta, a width a miniblock, miniblocks
type deltas struct {
	in           thrift // for its varints
	miniblocks   uint64
	perMiniblock uint64
	left         uint64 // values
	begun        bool
	value, least int64

	widths       []byte // of the block's miniblocks after the current one
	packed       []byte
	width, index uint64
}

func newDeltas(b []byte) (*deltas, error) {
	const maxBlock = 1 << 31
	d := &deltas{in: thrift{b: b}}
	block := d.in.uvarint()
	d.miniblocks = d.in.uvarint()
	d.left = d.in.uvarint()
	d.value = d.in.zigzag()
	if d.miniblocks == 0 || block > maxBlock || block < d.miniblocks || block/d.miniblocks%8 != 0 {
		return nil, damaged("a page has an invalid block size")
	}
	d.perMiniblock = block / d.miniblocks
	d.index = d.perMiniblock
	return d, d.in.err
}

func (d *deltas) nextMiniblock() error {
	if len(d.widths) == 0 {
		d.least = d.in.zigzag()
		d.widths = d.in.take(d.miniblocks)
	}
	if d.in.err != nil {
		return d.in.err
	}
	d.width, d.widths, d.index = uint64(d.widths[0]), d.widths[1:], 0
	if d.width > 64 {
		return damaged("a page has integers of %d bits", d.width)
	}
	d.packed = d.in.take(min(d.perMiniblock*d.width/8, uint64(len(d.in.b))))
	return nil
}

func (d *deltas) next() (int64, error) {
	if d.left == 0 {
		return 0, errShort
	}
	d.left--
	if !d.begun {
		d.begun = true
		return d.value, nil
	}
	if d.index == d.perMiniblock {
		if err := d.nextMiniblock(); err != nil {
			return 0, err
		}
	}
	delta, err := bitsAt(d.packed, d.index*d.width, d.width)
	d.index++
	d.value += d.least + int64(delta)
	return d.value, err
}

// cutDeltas returns a decoder of the integers at the front of b, and the bytes after them.
func cutDeltas(b []byte) (*deltas, []byte, error) {
	d, err := newDeltas(b)
	if err != nil {
		return nil, nil, err
	}
	ahead := *d
	for left := max(d.left, 1) - 1; left > 0; left -= min(left, d.perMiniblock) {
		if err := ahead.nextMiniblock(); err != nil {
			return nil, nil, err
		}
	}
	return d, ahead.in.b, nil
}

// decoder returns the decoder of a page's values.
func (l *leaf) decoder(encoding int64, b []byte) (decoder, error) {
	integer := l.physical == physicalInt32 || l.physical == physicalInt64
	switch {
	case len(b) == 0: // a page of nulls
		return func() ([]byte, error) { return nil, errShort }, nil
	case encoding == encodingPlain && l.physical == physicalBoolean:
		return booleans(&runs{width: 1, left: 8 * uint64(len(b)), packed: b}), nil
	case encoding == encodingRLE && l.physical == physicalBoolean:
		b, _, err := cutPrefixed(b)
		return booleans(&runs{b: b, width: 1}), err
	case l.physical == physicalBoolean:
	case encoding == encodingPlain:
		return plain(b, l.width), nil
	case encoding == encodingDictionary, encoding == encodingPlainDictionary:
		return l.lookUp(b)
	case encoding == encodingDelta && integer:
		return deltaIntegers(b, l.width)
	case encoding == encodingDeltaLength && l.physical == physicalBytes:
		return deltaLengths(b)
	case encoding == encodingDeltaBytes && l.physical >= physicalBytes:
		return l.deltaBytes(b)
	case encoding == encodingStreamSplit && l.width > 0:
		return l.streamSplit(b)
	}
	return nil, fmt.Errorf("the Parquet encoding %d is not supported for this type: write the file with another", encoding)
}

func booleans(bits *runs) decoder {
	var value [1]byte
	return func() ([]byte, error) {
		bit, err := bits.next()
		value[0] = byte(bit & 1)
		return value[:], err
	}
}

// plain decodes values of a fixed width, or with their lengths if the width is 0.
func plain(b []byte, width int) decoder {
	return func() (value []byte, err error) {
		if width == 0 {
			value, b, err = cutPrefixed(b)
			return value, err
		}
		if len(b) < width {
			return nil, errShort
		}
		value, b = b[:width], b[width:]
		return value, nil
	}
}

// lookUp decodes indexes into the chunk's dictionary, which follow their width in bits.
func (l *leaf) lookUp(b []byte) (decoder, error) {
	if b[0] > 32 {
		return nil, damaged("a page has dictionary indexes of %d bits", b[0])
	}
	indexes := &runs{b: b[1:], width: uint64(b[0])}
	return func() ([]byte, error) {
		i, err := indexes.next()
		switch {
		case err != nil:
			return nil, err
		case i >= uint64(l.dictionarySize):
			return nil, damaged("a page refers to value %d of a dictionary of %d", i, l.dictionarySize)
		case l.width > 0:
			return l.dictionary[int(i)*l.width:][:l.width], nil
		}
		value, _, err := cutPrefixed(l.dictionary[binary.LittleEndian.Uint32(l.offsets[4*i:]):])
		return value, err
	}, nil
}

func deltaIntegers(b []byte, width int) (decoder, error) {
	d, err := newDeltas(b)
	var value [8]byte
	return func() ([]byte, error) {
		n, err := d.next()
		binary.LittleEndian.PutUint64(value[:], uint64(n))
		return value[:width], err
	}, err
}

// deltaLengths decodes all lengths followed by all bytes.
func deltaLengths(b []byte) (decoder, error) {
	lengths, b, err := cutDeltas(b)
	return func() (value []byte, err error) {
		n, err := lengths.next()
		if err != nil || uint64(uint32(n)) > uint64(len(b)) {
			return nil, errShort
		}
		value, b = b[:uint32(n)], b[uint32(n):]
		return value, nil
	}, err
}

// deltaBytes decodes how many bytes each value shares with the one before, followed by the suffixes.
func (l *leaf) deltaBytes(b []byte) (decoder, error) {
	prefixes, b, err := cutDeltas(b)
	if err != nil {
		return nil, err
	}
	suffixes, err := deltaLengths(b)
	if err != nil {
		return nil, err
	}
	if err := l.r.resize(&l.scratch, int64(len(b))); err != nil { // no value is longer than all suffixes
		return nil, err
	}
	value := l.scratch[:0]
	return func() ([]byte, error) {
		shared, err := prefixes.next()
		if err != nil || uint64(uint32(shared)) > uint64(len(value)) {
			return nil, errShort
		}
		suffix, err := suffixes()
		value = append(value[:uint32(shared)], suffix...)
		if err == nil && l.width > 0 && len(value) != l.width {
			err = damaged("a value has %d bytes instead of %d", len(value), l.width)
		}
		return value, err
	}, nil
}

// streamSplit decodes the first bytes of all values, followed by their second bytes, and so on.
func (l *leaf) streamSplit(b []byte) (decoder, error) {
	if len(b)%l.width != 0 {
		return nil, errShort
	}
	index, count := 0, len(b)/l.width
	return func() ([]byte, error) {
		if index == count {
			return nil, errShort
		}
		for i := range l.scratch {
			l.scratch[i] = b[i*count+index]
		}
		index++
		return l.scratch, nil
	}, l.r.resize(&l.scratch, int64(l.width))
}

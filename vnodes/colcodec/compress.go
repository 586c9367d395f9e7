package colcodec

import (
	"encoding/binary"
	"slices"
	"sync"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
)

// Compression is the method for bytes that have no better encoding. A reader learns it from the chunk.
//
//	| method u8 | length uvarint | bytes | zeros, up to 1/maxExpansion of the uncompressed size |
//
// The section knows the uncompressed size. The zeros bound what a damaged chunk can make a reader allocate.
type Compression uint8

// The methods. The list only grows.
const (
	None Compression = iota
	S2               // for data that is read often: it decompresses about three times as fast as Zstd
	Zstd             // for data that is kept long: it is about a third smaller than S2
)

const (
	maxExpansion  = 256
	minCompressed = 64 // bytes
)

// The options are constants, so neither constructor fails. EncodeAll and DecodeAll start no goroutine.
var (
	zstdEncoder = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderCRC(false), zstd.WithLowerEncoderMem(true))
		return e
	})
	zstdDecoder = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderConcurrency(0))
		return d
	})
)

// append compresses raw, unless that saves less than an eighth.
func (c Compression) append(dst, raw []byte) []byte {
	stored := raw
	switch {
	case len(raw) < minCompressed:
	case c == S2:
		room := byteLists.take(s2.MaxEncodedLen(len(raw)))
		defer byteLists.release(room)
		stored = s2.Encode(*room, raw)
	case c == Zstd:
		stored = zstdEncoder().EncodeAll(raw, nil)
	}
	if len(stored) >= len(raw)-len(raw)/8 {
		c, stored = None, raw
	}
	dst = slices.Grow(dst, 1+binary.MaxVarintLen32+len(stored)+padding)
	dst = append(binary.AppendUvarint(append(dst, byte(c)), uint64(len(stored))), stored...)
	return append(dst, make([]byte, max(0, len(raw)/maxExpansion-len(stored)))...)
}

// decompressed returns size bytes in memory of their own; nil if the chunk is damaged.
func (r *Reader) decompressed(size int) []byte {
	method := Compression(r.in.Byte())
	stored := r.in.Take(r.in.Count(len(r.in.Rest)))
	r.in.Take(max(0, size/maxExpansion-len(stored)))
	if r.in.Damaged {
		return nil
	}
	var raw []byte
	var err error
	switch method {
	case None:
		raw = append(raw, stored...)
	case S2:
		if n, bad := s2.DecodedLen(stored); r.in.Require(bad == nil && n == size) {
			raw, err = s2.Decode(nil, stored)
		}
	case Zstd:
		raw, err = zstdDecoder().DecodeAll(stored, make([]byte, 0, size))
	default:
		r.in.Damaged = true
	}
	if !r.in.Require(err == nil && len(raw) == size) {
		return nil
	}
	return raw
}

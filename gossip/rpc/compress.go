package rpc

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"

	"github.com/klauspost/compress/s2"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Compression says which of its connections a node wants compressed. A connection is compressed if both ends want it.
// Only append to this list: it is on the wire.
type Compression uint8

// The values of internode_compression.
const (
	CompressNone Compression = iota
	CompressBetweenDatacenters
	CompressAll
)

// compresses reports whether the connection on which two first hellos were exchanged is compressed.
func compresses(a, b *helloFrame) bool {
	wants := func(h *helloFrame) bool {
		return h.compression == CompressAll || h.compression == CompressBetweenDatacenters && far(a, b)
	}
	return a.extended && b.extended && wants(a) && wants(b)
}

// far reports whether two nodes are known to be in different datacenters.
func far(a, b *helloFrame) bool { return a.extended && b.extended && a.datacenter != b.datacenter }

// After the hellos, a compressed connection carries its frames in blocks. A block may hold many frames, or part of one.
//
//	block  | length u24, little-endian | format u8 | length bytes |
const (
	blockHeaderSize = 4
	// maxBlock bounds a block, both as it travels and decompressed.
	maxBlock = 64 << 10
	// minCompressed is the size below which compression is not tried.
	minCompressed = 64

	blockStored byte = 0
	blockS2     byte = 1
)

// blockBytes is how many bytes this node puts into one block.
var blockBytes = sizes.Vary("rpc.blockBytes", maxBlock, 2*minCompressed)

// appendBlock appends at most maxBlock bytes as a block. Bytes that S2 doesn't shrink are stored as they are.
func appendBlock(dst, raw []byte) []byte {
	dst = slices.Grow(dst, blockHeaderSize+s2.MaxEncodedLen(len(raw)))
	format, data := blockStored, raw
	if len(raw) >= minCompressed {
		if packed := s2.Encode(dst[len(dst)+blockHeaderSize:cap(dst)], raw); len(packed) < len(raw) {
			format, data = blockS2, packed
		}
	}
	return append(binary.LittleEndian.AppendUint32(dst, uint32(len(data))|uint32(format)<<24), data...)
}

// blockWriter compresses what is written to a connection.
type blockWriter struct {
	net.Conn
	sent  *atomic.Int64
	block []byte
}

func (w *blockWriter) Write(b []byte) (n int, err error) {
	for raw := range slices.Chunk(b, blockBytes) {
		w.block = appendBlock(w.block[:0], raw)
		w.sent.Add(int64(len(w.block)))
		if _, err := w.Conn.Write(w.block); err != nil {
			return n, err
		}
		n += len(raw)
	}
	return n, nil
}

// blockReader decompresses a connection. It holds one block at a time.
type blockReader struct {
	src         *bufio.Reader
	stored      int    // unread bytes of a stored block
	unread      []byte // of a compressed block, in raw
	packed, raw []byte
}

func newBlockReader(src io.Reader) *blockReader { return &blockReader{src: bufio.NewReader(src)} }

func (r *blockReader) Read(b []byte) (int, error) {
	if r.stored == 0 && len(r.unread) == 0 {
		if err := r.next(); err != nil {
			return 0, err
		}
	}
	if r.stored > 0 {
		n, err := r.src.Read(b[:min(len(b), r.stored)])
		r.stored -= n
		return n, err
	}
	n := copy(b, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// next begins the next block.
func (r *blockReader) next() error {
	header, err := r.src.Peek(blockHeaderSize)
	if err != nil {
		return err
	}
	size, format := int(binary.LittleEndian.Uint32(header)&(1<<24-1)), header[3]
	if size == 0 || size > maxBlock || format > blockS2 {
		return fmt.Errorf("%w: a block of %d bytes in format %d", errFrame, size, format)
	}
	if _, err := r.src.Discard(blockHeaderSize); err != nil {
		return err
	}
	if format == blockStored {
		r.stored = size
		return nil
	}
	r.packed = slices.Grow(r.packed[:0], size)[:size]
	if _, err := io.ReadFull(r.src, r.packed); err != nil {
		return err
	}
	if size, err = s2.DecodedLen(r.packed); err != nil || size == 0 || size > maxBlock {
		return fmt.Errorf("%w: a compressed block has no valid length", errFrame)
	}
	r.raw = slices.Grow(r.raw[:0], size)[:size]
	if r.unread, err = s2.Decode(r.raw, r.packed); err != nil {
		return fmt.Errorf("%w: %w", errFrame, err)
	}
	return nil
}

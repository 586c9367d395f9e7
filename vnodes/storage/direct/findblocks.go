package direct

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// This file finds the blocks of a file whose index or footer is damaged. SSTables and blob files begin with blocks that
// follow each other without padding, so a block ends where the next four bytes are its checksum:
//
//	| content | codec u8 | masked crc32c of content and codec, u32 LE |
const (
	// maxSkipped is how far the search for the next block goes behind damage.
	maxSkipped = 1 << 20
	// maxGuessed is the size up to which that search finds a compressed block. Each wrong guess reads so much.
	maxGuessed = 256 << 10
)

// usualBlock is how much of a block is read first.
var usualBlock = sizes.Vary("direct.usualBlock", 16<<10, 64)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// blockLength returns the length of the content of the block with which b begins, or 0.
func blockLength(b []byte) int {
	sum := ^uint32(0)
	for i := 0; i+block.TrailerLen <= len(b); i++ {
		sum = castagnoli[byte(sum)^b[i]] ^ sum>>8
		// A checksum alone would match by chance once in 4 GiB. Each kind of block ends with 0 unless it is compressed.
		switch block.CompressionIndicator(b[i]) {
		case block.NoCompressionIndicator:
			if i == 0 || b[i-1] != 0 {
				continue
			}
		case block.SnappyCompressionIndicator, block.ZstdCompressionIndicator, block.MinLZCompressionIndicator:
		default:
			continue
		}
		if masked := (^sum>>15 | ^sum<<17) + 0xa282ead8; masked == binary.LittleEndian.Uint32(b[i+1:]) {
			return i
		}
	}
	return 0
}

// readUpTo returns at most n bytes of a file, none of them at or after end. Unreadable sectors are zeros.
func readUpTo(f vfs.File, offset, n, end uint64) []byte {
	const sector = 4096
	b := make([]byte, min(n, end-offset))
	read, _ := f.ReadAt(b, int64(offset)) // checksums decide
	for at := uint64(read); at < uint64(len(b)); {
		next := min(at+sector-(offset+at)%sector, uint64(len(b)))
		_, _ = f.ReadAt(b[at:next], int64(offset+at))
		at = next
	}
	return b
}

// blockAt returns the sound block that begins at an offset.
func blockAt(f vfs.File, offset, end uint64) (_ block.Handle, ok bool) {
	for n := uint64(usualBlock); ; n *= 4 {
		if length := blockLength(readUpTo(f, offset, n, end)); length > 0 || offset+n >= end {
			return block.Handle{Offset: offset, Length: uint64(length)}, length > 0
		}
	}
}

// nextBlock returns the first sound block at or after an offset.
func nextBlock(f vfs.File, offset, end uint64) (_ block.Handle, ok bool) {
	if h, ok := blockAt(f, offset, end); ok {
		return h, true
	}
	b := readUpTo(f, offset, maxSkipped, end)
	for skip := 1; skip < len(b); skip++ {
		start, limit := offset+uint64(skip), end
		switch rest := b[skip:]; {
		case entriesShape.fits(rest), indexShape.fits(rest), deletionsShape.fits(rest), metaindexShape.fits(rest):
		case mayBeCompressed(rest):
			limit = min(end, start+maxGuessed)
		default:
			continue
		}
		if h, ok := blockAt(f, start, limit); ok {
			return h, true
		}
	}
	return block.Handle{}, false
}

// mayBeCompressed reports whether b may begin with a compressed block of entries. Its length is followed by zstd's magic
// number, or by the start of the block's header, which the other codecs copy.
func mayBeCompressed(b []byte) bool {
	return bytes.Contains(b[:min(len(b), 8)], []byte{0x28, 0xb5, 0x2f, 0xfd}) ||
		bytes.Contains(b[:min(len(b), 16)], []byte{0, 1, byte(entriesShape.columns), 0})
}

func endOf(h block.Handle) uint64 { return h.Offset + h.Length + block.TrailerLen }

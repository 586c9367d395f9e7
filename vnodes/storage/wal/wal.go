// Package wal knows the format of Pebble's write-ahead log: where a log's records end, which of them are sound after
// damage, and how a log is extended ahead of its writes. It works on bytes, and opens no file. Start reading at
// RecordsEnd.
package wal

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
)

// These numbers are those of Pebble's record format.
const (
	// BlockBytes is the size of a block. No chunk crosses the end of one.
	BlockBytes    = 32 << 10
	legacyHeader  = 7  // | crc32c u32 | length u16 | encoding u8 |
	recycleHeader = 11 // ... | log number u32 |
	syncHeader    = 19 // ... | synced offset u64 |

	crcMask = 0xa282ead8 // Pebble rotates a checksum, and adds this
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// MinBytes is less than the size of any log that has a record.
const MinBytes = syncHeader

// End is RecordsEnd, but includes the trailer of a closed log: an empty chunk with the next log's number.
func End(b []byte, number uint32) int {
	end := RecordsEnd(b, number)
	trailer := binary.LittleEndian.AppendUint32([]byte{legacyHeader - 1: 5}, number+1)
	if bytes.HasPrefix(b[end:], trailer) {
		end += len(trailer)
	}
	return end
}

// RecordsEnd gives the offset of the first bytes that are no chunk of the log, as Pebble's reader finds it; the length
// of b if there are none.
func RecordsEnd(b []byte, number uint32) int {
	at := 0
	for at < len(b) {
		left := BlockBytes - at%BlockBytes // in the block
		block := b[at:min(at+left, len(b))]
		if left < syncHeader && isZero(block) {
			at += len(block) // padding
			continue
		}
		n := chunkBytes(block, number)
		if n == 0 {
			return at
		}
		at += n
	}
	return len(b)
}

// chunkBytes gives the length of the valid chunk at the start of block, or 0.
func chunkBytes(block []byte, number uint32) int {
	if len(block) < recycleHeader {
		return 0
	}
	header := 0
	switch encoding := block[6]; {
	case encoding >= 5 && encoding <= 8:
		header = recycleHeader
	case encoding >= 9 && encoding <= 12:
		header = syncHeader
	default:
		return 0
	}
	end := header + int(binary.LittleEndian.Uint16(block[4:]))
	if end > len(block) || binary.LittleEndian.Uint32(block[legacyHeader:]) != number {
		return 0
	}
	sum := crc32.Checksum(block[6:end], castagnoli)
	if sum = (sum>>15 | sum<<17) + crcMask; binary.LittleEndian.Uint32(block) != sum {
		return 0
	}
	return end
}

func isZero(b []byte) bool {
	for _, c := range b {
		if c != 0 {
			return false
		}
	}
	return true
}

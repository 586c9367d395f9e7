package storage

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// A log that ends in bytes that are no record was torn by the crash, or corrupted where it had been synced: then what
// was acknowledged behind would be lost in silence. Pebble v2.1.7 decides by synced offsets in later chunks, but counts
// only the last, partial block of each write into them (LogWriter.flushLoop), so that under load they lag far behind,
// and looks only in later blocks. So the log gets witnesses of our own: after a sync, an entry (Pebble's LogData, which
// it skips) with the same record as the witness file gets (witness.go). The next commit syncs that entry, so it outlasts
// a power loss that takes the end of the witness file. A witness behind the end of a log's records that vouches for
// bytes beyond that end is proof of corruption.
const (
	logBlockBytes = 32 << 10 // of Pebble's record format, like the numbers below
	legacyHeader  = 7        // | crc32c u32 | length u16 | encoding u8 |
	recycleHeader = 11       // ... | log number u32 |
	syncHeader    = 19       // ... | synced offset u64 |
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// logState is how far the current log was synced.
type logState struct {
	number uint64
	synced atomic.Int64 // bytes
	log    *guardFile   // nil: of a manifest
}

// furthestWitness gives the largest synced offset that witnesses in b vouch for, of one log.
func furthestWitness(b []byte, number uint64) (synced int64) {
	for {
		i := bytes.Index(b, []byte(logMagic))
		if i < 0 {
			return synced
		}
		if s, value, ok := decodeWitness(b[i:]); ok && s.number == number {
			synced = max(synced, value)
		}
		b = b[i+len(logMagic):]
	}
}

// witnessSync writes a witness if the log has been synced further since the last one. It is not synced itself. Called
// by the sync waiter and by others that waited for a sync; one witness a sync is enough, so a lost race only costs one
// more.
func (s *syncer) witnessSync() {
	state := s.log.Load()
	if state == nil || s.failed.Load() != nil {
		return
	}
	synced := state.synced.Load()
	if s.witnessed.Swap(synced) == synced {
		return
	}
	var buf [witnessBytes]byte
	if err := s.db.LogData(appendWitness(buf[:0], subject{logMagic, state.number}, synced), pebble.NoSync); err != nil {
		s.logger.Warn("storage: cannot record the synced position in the commit log", "err", err)
	}
}

// logEnd is recordsEnd, but includes the trailer of a closed log: an empty chunk with the next log's number.
func logEnd(b []byte, number uint32) int {
	end := recordsEnd(b, number)
	trailer := binary.LittleEndian.AppendUint32([]byte{legacyHeader - 1: 5}, number+1)
	if bytes.HasPrefix(b[end:], trailer) {
		end += len(trailer)
	}
	return end
}

// recordsEnd gives the offset of the first bytes that are no chunk of the log, as Pebble's reader finds it; the length
// of b if there are none.
func recordsEnd(b []byte, number uint32) int {
	at := 0
	for at < len(b) {
		left := logBlockBytes - at%logBlockBytes // in the block
		block := b[at:min(at+left, len(b))]
		if left < syncHeader && allZero(block) {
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

func allZero(b []byte) bool {
	for _, c := range b {
		if c != 0 {
			return false
		}
	}
	return true
}

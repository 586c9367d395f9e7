package wal

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"maps"
	"math/bits"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"

	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// This file separates the sound records of a WAL from the damaged ones. A record is one batch, in one or more chunks.

// The positions of a chunk in its record. A chunk's encoding is its position plus 5, or plus 9 with a syncHeader.
const (
	fullChunk = iota
	firstChunk
	middleChunk
	lastChunk
)

// maxLostKeys bounds the keys of one table that are named for a damaged file. More become one range.
const maxLostKeys = 64

// LostKeys is a range of keys, with both ends.
type LostKeys struct{ First, Last []byte }

// AnyKeys stands for a loss whose keys are unknown. Nobody may change it.
var AnyKeys = LostKeys{make([]byte, keys.StorageBytes), bytes.Repeat([]byte{0xFF}, keys.StorageBytes)}

// Meets reports whether a lost key may be in a range.
func (k LostKeys) Meets(r pebble.KeyRange) bool {
	return bytes.Compare(k.First, r.End) < 0 && bytes.Compare(r.Start, k.Last) <= 0
}

// logSalvage reads a damaged WAL.
type logSalvage struct {
	number uint32
	sound  []byte // a WAL with the sound records
	lost   []LostKeys

	record  []byte        // the chunks so far; nil between records
	guessed bool          // one of them is a result of guessChunk
	skipped bool          // bytes were skipped since the last record
	next    pebble.SeqNum // follows the last record; 0 before the first
}

// Salvage returns a WAL without its damaged records, and the keys that those may have written. Invalid bytes beyond
// the synced length end the log, as they do after any crash.
func Salvage(b []byte, number uint32, synced int) (sound []byte, lost []LostKeys) {
	s := logSalvage{number: number}
	at, searching := 0, false
	for at < len(b) {
		left := BlockBytes - at%BlockBytes
		block := b[at:min(at+left, len(b))]
		n := chunkBytes(block, number)
		if n > 0 {
			s.add(block[:n], false)
		} else if left < syncHeader { // padding
			n = len(block)
		} else if at+recycleHeader >= synced { // at most the trailer is left
			break
		} else if !searching {
			if chunk := guessChunk(block, number); chunk != nil {
				s.add(chunk, true)
				n = len(chunk)
			}
		}
		if searching = n == 0; searching {
			s.record, s.skipped, n = nil, true, 1
		}
		at += n
	}
	if s.skipped || at+recycleHeader < synced {
		s.lost = append(s.lost, AnyKeys)
	}
	return s.sound, JoinLost(s.lost)
}

func headerBytesOf(chunk []byte) int {
	if chunk[6] >= 9 {
		return syncHeader
	}
	return recycleHeader
}

func (s *logSalvage) add(chunk []byte, guessed bool) {
	position := (chunk[6] - 5) % 4
	if position == fullChunk || position == firstChunk {
		s.record, s.guessed = []byte{}, false
	} else if s.record == nil {
		return // the beginning of its record was skipped
	}
	s.record, s.guessed = append(s.record, chunk[headerBytesOf(chunk):]...), s.guessed || guessed
	if position == firstChunk || position == middleChunk {
		return
	}
	batch := s.record
	header, ok := batchrepr.ReadHeader(batch)
	if s.record = nil; !ok || header.SeqNum < s.next {
		s.skipped = true
		return
	}
	if s.skipped && header.SeqNum != s.next { // otherwise only witnesses were skipped, which take no sequence number
		s.lost = append(s.lost, AnyKeys)
	}
	s.skipped, s.next = false, header.SeqNum+pebble.SeqNum(header.Count)
	if s.guessed {
		s.lost = append(s.lost, keysOfBatch(batch)...)
	} else if header.Count > 0 { // a witness would be wrong in the new file
		s.sound = appendLogRecord(s.sound, s.number, batch)
	}
}

// guessChunk returns the valid chunk that differs in one bit from the start of a block, or nil. Other damage has the
// same checksum in up to one of 16,000 cases, so the result only names the lost keys, and its values are never used.
func guessChunk(block []byte, number uint32) []byte {
	if len(block) < syncHeader {
		return nil
	}
	var candidates []int
	for bit := range 8 * legacyHeader {
		candidates = append(candidates, bit)
	}
	if end := headerBytesOf(block) + int(binary.LittleEndian.Uint16(block[4:])); end <= len(block) {
		// A CRC is linear: the effect of a flipped bit depends only on its distance from the end.
		stored := bits.RotateLeft32(binary.LittleEndian.Uint32(block)-crcMask, 15)
		difference, effect := stored^crc32.Checksum(block[6:end], castagnoli), uint32(1)
		for bit := 8*end - 1; bit >= 8*legacyHeader; bit-- {
			if effect = effect>>1 ^ (effect&1)*crc32.Castagnoli; effect == difference {
				candidates = append(candidates, bit)
			}
		}
	}
	block = bytes.Clone(block)
	for _, bit := range candidates {
		block[bit/8] ^= 1 << (bit % 8)
		if n := chunkBytes(block, number); n > 0 {
			return block[:n]
		}
		block[bit/8] ^= 1 << (bit % 8)
	}
	return nil
}

func keysOfBatch(batch []byte) (keys []LostKeys) {
	decoded := EachInBatch(batch, func(kind pebble.InternalKeyKind, key, value []byte) {
		switch kind {
		case pebble.InternalKeyKindLogData:
		case pebble.InternalKeyKindSet, pebble.InternalKeyKindMerge, pebble.InternalKeyKindDelete, pebble.InternalKeyKindDeleteSized:
			keys = append(keys, LostKeys{key, key})
		case pebble.InternalKeyKindRangeDelete:
			keys = append(keys, LostKeys{key, value})
		default: // an ingestion, which names files
			keys = append(keys, AnyKeys)
		}
	})
	if !decoded {
		return []LostKeys{AnyKeys}
	}
	return keys
}

// JoinLost sorts keys, and applies maxLostKeys.
func JoinLost(lost []LostKeys) (joined []LostKeys) {
	slices.SortFunc(lost, func(a, b LostKeys) int { return bytes.Compare(a.First, b.First) })
	byTable := map[uint32][]LostKeys{}
	for _, k := range lost {
		if bytes.Equal(k.Last, AnyKeys.Last) {
			return []LostKeys{AnyKeys}
		}
		id := uint32(keys.TableOfBound(k.First))
		byTable[id] = append(byTable[id], k)
	}
	for _, id := range slices.Sorted(maps.Keys(byTable)) {
		some := byTable[id]
		if len(some) > maxLostKeys {
			last := slices.MaxFunc(some, func(a, b LostKeys) int { return bytes.Compare(a.Last, b.Last) })
			some = []LostKeys{{some[0].First, last.Last}}
		}
		joined = append(joined, some...)
	}
	return joined
}

// appendLogRecord appends a record to a whole WAL. Pebble's writer requires one of its internal types.
func appendLogRecord(log []byte, number uint32, batch []byte) []byte {
	for first := true; len(batch) > 0; first = false {
		if left := BlockBytes - len(log)%BlockBytes; left < syncHeader {
			log = append(log, make([]byte, left)...)
		}
		start := len(log)
		n := min(len(batch), BlockBytes-start%BlockBytes-recycleHeader)
		position := byte(middleChunk)
		switch last := n == len(batch); {
		case first && last:
			position = fullChunk
		case first:
			position = firstChunk
		case last:
			position = lastChunk
		}
		log = binary.LittleEndian.AppendUint16(append(log, 0, 0, 0, 0), uint16(n))
		log = binary.LittleEndian.AppendUint32(append(log, 5+position), number)
		log, batch = append(log, batch[:n]...), batch[n:]
		binary.LittleEndian.PutUint32(log[start:], bits.RotateLeft32(crc32.Checksum(log[start+6:], castagnoli), -15)+crcMask)
	}
	return log
}

// EachInBatch visits the entries of an encoded batch, and reports whether all could be decoded.
func EachInBatch(batch []byte, visit func(kind pebble.InternalKeyKind, key, value []byte)) bool {
	for r := batchrepr.Read(batch); ; {
		kind, key, value, ok, err := r.Next()
		if !ok {
			return err == nil
		}
		visit(kind, key, value)
	}
}

package colcache

import (
	"encoding/binary"
	"math"
	"slices"
	"sort"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/rowkey"
)

// KeysSelector names the column of a block's Keys. The selectors of the table's columns are quoted.
const KeysSelector = "keys"

// Never is the expiry of a row without a cell that expires.
const Never = math.MaxInt64

// keysInGroup is how many keys a search decodes at most.
const keysInGroup = 16

// Keys are the keys of a block's stable rows, and the second at which the next cell of each expires. A scan loads them
// only if rows have changed. Immutable; little-endian:
//
//	| length of the entries u32 | entry … | where each group of entries begins u32 … | expiries, if there are any |
//	entry     | bytes shared with the key before in its group uvarint | length uvarint, the other bytes |
//	expiries  a chunk of package colcodec, with NULL for Never
type Keys struct {
	rows            int
	entries, groups []byte
	expiries        *colcodec.Ints // nil: nothing expires
	bytes           int
}

// KeysWriter encodes Keys. The zero value is ready.
type KeysWriter struct {
	rows                  int
	entries, groups, last []byte
	expiries              []int64 // up to the last row that has one; 0 stands for Never
}

// Reset drops the rows, and keeps their memory. What Bytes has returned stays valid.
func (w *KeysWriter) Reset() {
	*w = KeysWriter{entries: buffers.Reuse(w.entries), groups: buffers.Reuse(w.groups)}
}

// Add appends a row, whose key is above all others.
func (w *KeysWriter) Add(key []byte, until int64) {
	if w.rows%keysInGroup == 0 {
		w.groups, w.last = binary.LittleEndian.AppendUint32(w.groups, uint32(len(w.entries))), w.last[:0]
	}
	shared, most := 0, min(len(key), len(w.last))
	for shared+8 <= most && [8]byte(key[shared:]) == [8]byte(w.last[shared:]) {
		shared += 8
	}
	for shared < most && key[shared] == w.last[shared] {
		shared++
	}
	w.entries = binary.AppendUvarint(binary.AppendUvarint(w.entries, uint64(shared)), uint64(len(key)-shared))
	w.entries, w.last = append(w.entries, key[shared:]...), append(w.last[:shared], key[shared:]...)
	if until != Never {
		w.expiries = append(append(w.expiries, make([]int64, w.rows-len(w.expiries))...), until)
	}
	w.rows++
}

// Last returns the key that was added last.
func (w *KeysWriter) Last() rowkey.Key { return rowkey.Key(w.last) }

// Bytes returns what OpenKeys reads.
func (w *KeysWriter) Bytes() []byte {
	var expiries []byte
	if w.expiries != nil {
		values, never := append(w.expiries, make([]int64, w.rows-len(w.expiries))...), make([]bool, w.rows)
		for i, until := range values {
			never[i] = until == 0
		}
		chunk := colcodec.NewWriter(never, colcodec.None)
		chunk.Ints(values)
		expiries = chunk.Bytes()
	}
	return slices.Concat(binary.LittleEndian.AppendUint32(nil, uint32(len(w.entries))), w.entries, w.groups, expiries)
}

// OpenKeys keeps the bytes of a KeysWriter with so many rows. A checksum must have covered them.
func OpenKeys(b []byte, rows int) (*Keys, error) {
	groups := 4 * ((rows + keysInGroup - 1) / keysInGroup)
	if len(b) < 4 || int(binary.LittleEndian.Uint32(b))+groups > len(b)-4 {
		return nil, errDamagedBlock
	}
	end := 4 + int(binary.LittleEndian.Uint32(b))
	k := &Keys{rows: rows, entries: b[4:end], groups: b[end : end+groups], bytes: len(b)}
	if b = b[end+groups:]; len(b) > 0 {
		chunk := colcodec.NewReader(b)
		if k.expiries = chunk.Ints(); chunk.Close() != nil || chunk.Rows != rows {
			return nil, errDamagedBlock
		}
		k.bytes += len(chunk.Nulls)
	}
	return k, nil
}

// Bytes is the memory that the keys hold.
func (k *Keys) Bytes() int { return k.bytes }

// group returns the entries from the first of a group on.
func (k *Keys) group(i int) []byte { return k.entries[binary.LittleEndian.Uint32(k.groups[4*i:]):] }

func decodeEntry(entries []byte) (shared int, own, rest []byte) {
	common, n := binary.Uvarint(entries)
	length, m := binary.Uvarint(entries[n:])
	return int(common), entries[n+m:][:length], entries[n+m:][length:]
}

// each yields the keys from a row on. A key is valid until the next.
func (k *Keys) each(from int32, yield func(row int32, key []byte) bool) {
	key, entries := make([]byte, 0, 64), k.group(int(from/keysInGroup))
	for row := from - from%keysInGroup; len(entries) > 0; row++ {
		shared, own, rest := decodeEntry(entries)
		if key, entries = append(key[:shared], own...), rest; row >= from && !yield(row, key) {
			return
		}
	}
}

// below returns how many keys are below one.
func (k *Keys) below(key rowkey.Key) (rows int32) {
	groups := sort.Search(len(k.groups)/4, func(i int) bool {
		_, first, _ := decodeEntry(k.group(i))
		return string(first) >= string(key)
	})
	if groups == 0 {
		return 0
	}
	k.each(int32(groups-1)*keysInGroup, func(row int32, other []byte) bool {
		if string(other) >= string(key) {
			return false
		}
		rows = row + 1
		return true
	})
	return rows
}

// eachExpiry yields the expiry of each of the rows [from, to).
func (k *Keys) eachExpiry(from, to int32, yield func(row int32, until int64)) {
	var rows [64]int32
	var values [len(rows)]int64
	for ; from < to; from += int32(len(rows)) {
		n := min(to-from, int32(len(rows)))
		for i := range n {
			rows[i] = from + i
		}
		if k.expiries != nil {
			k.expiries.Pick(values[:n], rows[:n])
		}
		for i, until := range values[:n] {
			if until == 0 {
				until = Never
			}
			yield(rows[i], until)
		}
	}
}

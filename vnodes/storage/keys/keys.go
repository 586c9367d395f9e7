// Package keys defines the bytes of the store's keys, their order, and how Pebble merges the values of one key. All of
// it is permanent, and none of it has state. Start reading at the diagram in keys.go.
package keys

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// The bytes of a key. Comparing keys as bytes orders them by table, token, partition key, then header before rows, then
// clustering key:
//
//	| storage u32 BE | token u64 BE, sign bit flipped | partition key, escaped | 0x00 0x01 | marker u8 | clustering |
//	'------------------------------- prefix: one partition --------------------'
//
//	escaped     0x00 is written 0x00 0xFF, so the first 0x00 0x01 at or after byte 12 ends the partition key, and a key sorts
//	            before those it is a prefix of
//	marker      1 header (no clustering follows), 2 row
//	clustering  as vnodes/types encodes it; opaque here
//
// Storage id 0 is the system key space, where each key is a prefix of its own:
//
//	| 0 u32 BE | space u8 | name |       space 0: the engine's own entries, 1: GetSystem and PutSystem
//
// The layout is permanent: the comparer's name stands for it.
const (
	StorageBytes = 4
	TokenBytes   = 8
	FixedBytes   = StorageBytes + TokenBytes // what stands before the partition key

	MarkerHeader = 0x01
	MarkerRow    = 0x02
	MarkerEnd    = 0x03 // no key has it: the end of a partition

	SpaceEngine = 0x00
	SpaceSystem = 0x01

	EscapeByte = 0xFF
	SignBit    = 1 << 63
)

// Terminator ends the escaped partition key. Nobody may change it.
var Terminator = []byte{0x00, 0x01}

// AppendToken appends the first part of the keys of all partitions with one token.
func AppendToken(dst []byte, id row.StorageID, token vnodes.Token) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(id))
	return binary.BigEndian.AppendUint64(dst, uint64(token)^SignBit)
}

// AppendPrefix appends the part that all keys of one partition share.
func AppendPrefix(dst []byte, id row.StorageID, token vnodes.Token, key []byte) []byte {
	dst = AppendToken(dst, id, token)
	for _, b := range key {
		if dst = append(dst, b); b == 0 {
			dst = append(dst, EscapeByte)
		}
	}
	return append(dst, Terminator...)
}

// AppendPrefixEnd appends the smallest key above all keys of a partition.
func AppendPrefixEnd(dst, prefix []byte) []byte {
	dst = append(dst, prefix...)
	dst[len(dst)-1]++
	return dst
}

// Split returns where the partition's prefix ends in a key. It is Comparer.Split.
func Split(k []byte) int {
	if len(k) <= FixedBytes || k[0]|k[1]|k[2]|k[3] == 0 {
		return len(k)
	}
	i := bytes.Index(k[FixedBytes:], Terminator)
	if i < 0 {
		return len(k)
	}
	return FixedBytes + i + len(Terminator)
}

// Parse reads token and partition key back from a key of a table; the partition key is appended to dst. n is where
// the prefix ends, as Split says too; 0: the bytes are no such key. One pass: keys are short, and often full of
// zeros.
func Parse(dst, k []byte) (token vnodes.Token, key []byte, n int) {
	if len(k) < FixedBytes+len(Terminator) {
		return 0, dst, 0
	}
	token = vnodes.Token(binary.BigEndian.Uint64(k[StorageBytes:]) ^ SignBit)
	for i := FixedBytes; i < len(k); i++ {
		b := k[i]
		if b != 0 {
			dst = append(dst, b)
			continue
		}
		if i++; i == len(k) {
			break
		}
		if k[i] == Terminator[1] {
			return token, dst, i + 1
		}
		dst = append(dst, 0) // k[i] is EscapeByte
	}
	return 0, dst, 0
}

// AppendSystem appends the key of an entry of the system key space.
func AppendSystem(dst []byte, space byte, name string) []byte {
	return append(append(dst, 0, 0, 0, 0, space), name...)
}

// MaxStorageID is the largest storage id: the one above it bounds its keys.
const MaxStorageID = ^row.StorageID(0) - 1

// TableOf is the storage id of a key.
func TableOf(key []byte) row.StorageID { return row.StorageID(binary.BigEndian.Uint32(key)) }

// TableOfBound is TableOf for a bound, which may be shorter than a storage id. Padding it keeps the order.
func TableOfBound(bound []byte) row.StorageID {
	var padded [StorageBytes]byte
	copy(padded[:], bound)
	return TableOf(padded[:])
}

// TableSpan gives the bounds of all keys of a table.
func TableSpan(id row.StorageID) (lower, upper []byte) {
	return binary.BigEndian.AppendUint32(nil, uint32(id)), binary.BigEndian.AppendUint32(nil, uint32(id)+1)
}

// AppendRangeBounds appends the bounds of a range that does not wrap. No partition has MinToken.
func AppendRangeBounds(lower, upper []byte, id row.StorageID, r vnodes.Range) (l, u []byte) {
	return appendBoundary(lower, id, r.Lower()), appendBoundary(upper, id, r.Upper())
}

// appendBoundary appends the smallest key behind a boundary.
func appendBoundary(dst []byte, id row.StorageID, b vnodes.Boundary) []byte {
	switch {
	case b.Key != "":
		dst = AppendPrefix(dst, id, b.Token, []byte(b.Key))
		dst[len(dst)-1]++ // as AppendPrefixEnd does
		return dst
	case b.Token == vnodes.MaxToken:
		return binary.BigEndian.AppendUint32(dst, uint32(id)+1)
	}
	return AppendToken(dst, id, b.Token+1)
}

// Unwrap cuts a range into at most two that do not wrap.
func Unwrap(r vnodes.Range) []vnodes.Range {
	switch {
	case r.Start < r.End:
		return []vnodes.Range{r}
	case r.Start == r.End:
		return []vnodes.Range{{Start: vnodes.MinToken, End: vnodes.MaxToken}}
	case r.Start == vnodes.MaxToken:
		return []vnodes.Range{{Start: vnodes.MinToken, End: r.End}}
	case r.End == vnodes.MinToken:
		return []vnodes.Range{{Start: r.Start, End: vnodes.MaxToken}}
	}
	return []vnodes.Range{{Start: vnodes.MinToken, End: r.End}, {Start: r.Start, End: vnodes.MaxToken}}
}

// comparerName is permanent: a store remembers it and refuses another.
const comparerName = "nodedb.v1.comparer"

// Comparer orders keys as bytes. What it adds to Pebble's default is Split, which makes bloom filters work per
// partition, and so ImmediateSuccessor: appending a byte to a prefix would stay inside the partition, so the terminator
// is raised instead.
var Comparer = &pebble.Comparer{
	Name:                 comparerName,
	Compare:              bytes.Compare,
	Equal:                bytes.Equal,
	ComparePointSuffixes: bytes.Compare,
	CompareRangeSuffixes: bytes.Compare,
	Split:                Split,
	AbbreviatedKey:       pebble.DefaultComparer.AbbreviatedKey,
	Separator:            separator,
	Successor:            pebble.DefaultComparer.Successor,
	ImmediateSuccessor:   ImmediateSuccessor,
	FormatKey:            func(k []byte) fmt.Formatter { return Formatter(k) },
}

// EndsWithHeaderMarker reports whether a key is that of a partition's header.
func EndsWithHeaderMarker(key []byte) bool {
	n := len(key) - 1
	return n > 0 && key[n] == MarkerHeader && Split(key) == n
}

// separator appends the index key of a block that ends with a. After a header it is the header's own key, so that a
// seek for a row never loads the header's block, which may be too large for the block cache.
func separator(dst, a, b []byte) []byte {
	if EndsWithHeaderMarker(a) {
		return append(dst, a...)
	}
	return pebble.DefaultComparer.Separator(dst, a, b)
}

// ImmediateSuccessor appends the smallest prefix above the prefix a.
func ImmediateSuccessor(dst, a []byte) []byte {
	if len(a) >= FixedBytes+len(Terminator) && a[0]|a[1]|a[2]|a[3] != 0 && bytes.HasSuffix(a, Terminator) {
		return AppendPrefixEnd(dst, a)
	}
	return append(append(dst, a...), 0x00)
}

// Formatter prints a key as table/token/partition key/marker+clustering.
type Formatter []byte

// Format implements fmt.Formatter.
func (k Formatter) Format(s fmt.State, _ rune) {
	token, key, n := Parse(nil, k)
	if n == 0 || k[0]|k[1]|k[2]|k[3] == 0 {
		_, _ = fmt.Fprintf(s, "%x", []byte(k))
		return
	}
	_, _ = fmt.Fprintf(s, "%d/%d/%x/%x", binary.BigEndian.Uint32(k), token, key, []byte(k[n:]))
}

// TokenOfBound returns the token of a key or a bound. Padding a short one keeps the order.
func TokenOfBound(key []byte) vnodes.Token {
	var padded [FixedBytes]byte
	copy(padded[:], key)
	return vnodes.Token(binary.BigEndian.Uint64(padded[StorageBytes:]) ^ SignBit)
}

// UnknownMarker returns the error for a stored key that has no valid form.
func UnknownMarker(key []byte) error {
	return fmt.Errorf("%w: the key %v is neither a row nor a partition header", row.ErrCorrupt, Formatter(key))
}

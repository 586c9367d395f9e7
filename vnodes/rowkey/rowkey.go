// Package rowkey names the places of a table by strings that sort as a scan does, and computes with intervals of them.
// Code that keeps copies of rows uses it to say which rows have changed. Start reading at Key.
package rowkey

import (
	"encoding/binary"
	"strings"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Key is a row of a table, or a place between rows. Files of caches hold these bytes:
//
//	| token u64 BE, sign bit flipped | 1 | partition key, with 0x00 as 0x00 0xFF | 0x00 0x01 | marker u8 | clustering |
//	| token u64 BE, sign bit flipped | 2 |        behind all partitions of the token
type Key string

const (
	tokenBytes = 8
	signBit    = 1 << 63

	inToken    = "\x01"
	afterToken = "\x02"
	terminator = "\x00\x01"

	markerStart  = "\x01"
	markerRow    = "\x02" // Only this marker has a clustering key.
	markerStatic = "\x03"
	markerEnd    = "\x04"
)

// Partition is the prefix that all keys of a partition have.
type Partition string

// AppendPartition appends the bytes of a Partition.
func AppendPartition(dst []byte, token vnodes.Token, key []byte) []byte {
	dst = append(binary.BigEndian.AppendUint64(dst, uint64(token)^signBit), inToken...)
	for _, b := range key {
		if dst = append(dst, b); b == 0 {
			dst = append(dst, 0xFF)
		}
	}
	return append(dst, terminator...)
}

// AppendRow extends the bytes of a Partition to the Key of a row.
func AppendRow(partition, clustering []byte) []byte {
	return append(append(partition, markerRow...), clustering...)
}

// PartitionOf returns the partition with a serialized key.
func PartitionOf(token vnodes.Token, key []byte) Partition {
	return Partition(AppendPartition(make([]byte, 0, 64), token, key))
}

// Row returns the key of a row.
func (p Partition) Row(clustering []byte) Key { return Key(p) + markerRow + Key(clustering) }

// Static returns the key of the row that a partition shows if only its static columns are live. It follows all others.
func (p Partition) Static() Key { return Key(p) + markerStatic }

// Rows returns the interval of the partition's rows, without the static one.
func (p Partition) Rows() Interval { return Interval{p.Row(nil), p.Static()} }

// Whole returns the interval of all the partition's keys.
func (p Partition) Whole() Interval { return Interval{Key(p) + markerStart, Key(p) + markerEnd} }

// Key returns the serialized partition key.
func (p Partition) Key() []byte {
	escaped := p[tokenBytes+len(inToken) : len(p)-len(terminator)]
	key := make([]byte, 0, len(escaped))
	for i := 0; i < len(escaped); i++ {
		if key = append(key, escaped[i]); escaped[i] == 0 {
			i++
		}
	}
	return key
}

// AfterToken returns the place behind all partitions of a token.
func AfterToken(token vnodes.Token) Key {
	return Key(append(binary.BigEndian.AppendUint64(make([]byte, 0, 16), uint64(token)^signBit), afterToken...))
}

// Token returns the token in which, or behind which, the key lies.
func (k Key) Token() vnodes.Token {
	return vnodes.Token(binary.BigEndian.Uint64([]byte(k[:tokenBytes])) ^ signBit)
}

// split returns no partition for the place behind a token.
func (k Key) split() (p Partition, marker, clustering string) {
	at := strings.Index(string(k[tokenBytes:]), terminator)
	if at < 0 {
		return "", "", ""
	}
	at += tokenBytes + len(terminator)
	return Partition(k[:at]), string(k[at : at+1]), string(k[at+1:])
}

// Inside returns the partition that the key divides. A partition's start and end divide none.
func (k Key) Inside() (Partition, bool) {
	p, marker, _ := k.split()
	return p, marker == markerRow || marker == markerStatic
}

// Only returns the interval of one row. That of a static row is its whole partition, on which it depends.
func (k Key) Only() Interval {
	if p, marker, _ := k.split(); marker == markerStatic {
		return p.Whole()
	}
	return Interval{k, k + "\x00"}
}

// At returns the first key that a scan reads from a position on.
func At(at *row.Position) Key {
	if at.Done && len(at.Key) == 0 {
		return AfterToken(at.Token)
	}
	switch p := PartitionOf(at.Token, at.Key); {
	case at.Done:
		return p.Whole().To
	case at.Clustering == nil:
		return p.Whole().From
	case at.Inclusive:
		return p.Row(at.Clustering)
	default:
		return p.Row(at.Clustering).Only().To
	}
}

// Position returns the position from which a scan reads the stored rows at and after the key.
func (k Key) Position() *row.Position {
	p, marker, clustering := k.split()
	at := &row.Position{Token: k.Token(), Done: marker != markerStart && marker != markerRow}
	if p != "" {
		at.Key = p.Key()
	}
	if marker == markerRow {
		at.Clustering, at.Inclusive = []byte(clustering), true
	}
	return at
}

// Behind returns the position that follows a row.
func (k Key) Behind() *row.Position {
	at := k.Position()
	if at.Inclusive = false; len(at.Clustering) == 0 {
		at.Clustering, at.Done = nil, true
	}
	return at
}

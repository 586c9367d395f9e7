// Package colcache keeps the blocks of the columnar cache, in memory and in files, and evicts them. It does not know
// whether a block is current: package distributed builds the blocks, and checks one at every use. Start reading at Key,
// then at Delta, Memory and Disk. DESIGN.md explains the design.
package colcache

import (
	"encoding/binary"
	"strings"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
)

// SumsFormat is the version of the sums of row hashes, in files and between nodes.
const SumsFormat = 2

// sumsPrefix begins the Key.After of a block that holds sums instead of rows. No page state begins so.
const sumsPrefix = "sums" + string(rune(SumsFormat))

// Key identifies a block.
type Key struct {
	Table  row.StorageID
	Epoch  uint64 // of the table
	Tokens vnodes.Range
	After  string // the page state at which the block begins
}

// SumsKey returns the key of an interval's sums. Its After is:
//
//	| sumsPrefix | length of From u32 LE | From | To |
func SumsKey(table row.StorageID, epoch uint64, in rowkey.Interval) Key {
	head := binary.LittleEndian.AppendUint32([]byte(sumsPrefix), uint32(len(in.From)))
	return Key{table, epoch, in.Tokens(), string(head) + string(in.From) + string(in.To)}
}

// IsSums reports whether the key is a result of SumsKey.
func (k Key) IsSums() bool { return strings.HasPrefix(k.After, sumsPrefix) }

// Interval returns the keys of a block that ends at a page state, or those of sums.
func (k Key) Interval(next []byte) rowkey.Interval {
	if rest, isSums := strings.CutPrefix(k.After, sumsPrefix); isSums {
		length, keys := binary.LittleEndian.Uint32([]byte(rest[:4])), rowkey.Key(rest[4:])
		return rowkey.Interval{From: keys[:length], To: keys[length:]}
	}
	in := rowkey.OfTokens(k.Tokens)
	if at, _ := exec.PositionOf([]byte(k.After)); at != nil {
		in.From = max(in.From, rowkey.At(at))
	}
	if at, _ := exec.PositionOf(next); at != nil {
		in.To = min(in.To, rowkey.At(at))
	}
	return in
}

// State says which rows a block has, and when they were the table's.
type State struct {
	Rows        int
	Next        []byte // the page state at which the next block begins
	Version     uint64 // of the table's changed rows
	From, Until int64  // the seconds in which none of its cells expires
}

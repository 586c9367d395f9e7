// Package colcache keeps the blocks of the columnar cache, in memory and in files, and evicts them. It does not know
// whether a block is current: package distributed builds the blocks, and checks one at every use. Start reading at Key,
// then at Delta, Memory and Disk. DESIGN.md explains the design.
package colcache

import (
	"strings"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
)

// SumsPrefix begins the Key.After of a block that holds sums of row hashes instead of rows. No page state begins so.
const SumsPrefix = "sums"

// Key identifies a block.
type Key struct {
	Table  row.StorageID
	Epoch  uint64 // of the table
	Tokens vnodes.Range
	After  string // the page state at which the block begins
}

func (k Key) isSums() bool { return strings.HasPrefix(k.After, SumsPrefix) }

// Interval returns the keys of a block that ends at a page state.
func (k Key) Interval(next []byte) rowkey.Interval {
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

package storeapi

import (
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/vector/sketch"
)

// Match selects the rows whose indexed column has a value. The page may have more rows: those whose values have the same
// term, and all rows if the replica doesn't know the index or the read is of one row. Pages can still be merged,
// because a row that has the value after a merge had it on some replica before.
type Match struct {
	Index row.StorageID
	Value []byte
	// Global replaces Value by the values to look up in a global index. The coordinator does that, so it is never sent.
	Global [][]byte
}

// Between selects the rows whose indexed column is in a range of values, both ends included. A nil end is unbounded.
// The index's terms must have the order of its values.
type Between struct {
	Low, High []byte
	// Parts, unless it is nil, are the only ranges within it that are needed. They ascend, and have both bounds.
	Parts []Between
}

// Equal is a condition on a regular column of one cell, whose values are equal only if their bytes are.
type Equal struct {
	Column row.ColumnID
	Value  []byte
}

// Lead is one way to a query's rows: what ReadSpec has as Match and Between.
type Lead struct {
	Match   *Match
	Between *Between
}

// Nearest permits skipping the rows of a token range that can't be among those with the most similar vectors. A page
// that skips any row is the range's only page. The pages of replicas that differ can't be merged: a row that outranks
// another on one replica may be deleted on the next.
type Nearest struct {
	Column  row.ColumnID // a regular one
	Measure sketch.Measure
	Vector  []byte
	Rows    int
	// Approximate allows an approximate index to answer, which may skip some of the nearest rows too.
	Approximate bool
}

// Index is a secondary index, or a materialized view, of a table on disk. The files named below are in package storage.
//
// An entry only says where to look, and a read checks each row (indexread.go). Each cell that is written gets an entry
// in its mutation's own batch, and only the sweeper removes entries (indexsweep.go). Updates, deletes, expiry and late
// writes can therefore leave too many entries, but never too few. So writes need no read, and hints, repairs and streams
// carry only rows.
type Index struct {
	ID     row.StorageID // of the same numbers as tables', and never given again
	Table  row.StorageID
	Column row.ColumnID
	Static bool // Column is one of the partition (indexstatic.go)
	// Term appends what a value is found by. Values that CQL calls equal have one term; others may share it.
	Term func(dst, value []byte) []byte
	// Values gives what a row is found by at a time, where that is not the one cell of Column.
	Values func(key, clustering []byte, v row.View, now int64) [][]byte
	// OnlyValue, unless it is nil, is Values for an index with at most one value at any time but row.Ever. It builds the
	// value in room, and returns nil for none. It also holds at row.Ever for a row in which nothing expires.
	OnlyValue func(room, key, clustering []byte, v row.View, now int64) []byte
	// ByPath says that Values are the paths of Column's live cells: the elements of a set, or the keys of a map.
	ByPath bool
	// ReadsRows says that Values needs the whole row, and not only what a write has of it (indexrows.go).
	ReadsRows bool
	// Decides, unless it is nil, reports a write that leaves its row with the write's own term, or one that has its entry already.
	Decides func(fragment row.View) bool
	// Touches, unless it is nil, reports whether a fragment has a cell of a column that Values depends on.
	Touches func(fragment row.View) bool
	// Place makes it a view (view.go): where a row stands in it at a time; false: nowhere.
	Place func(key, clustering []byte, v row.View, now int64) (row.Position, bool)
	// Vector makes it a vector index (vectorindex.go), which has neither Term nor Values.
	Vector *VectorOptions
}

// MaxTermBytes bounds a term: values that differ only behind it share their entries.
const MaxTermBytes = 256

// VectorOptions make an Index an approximate index of a regular column of float vectors (package ivf).
type VectorOptions struct {
	Measure    sketch.Measure
	Dimensions int
	ExactRows  int64 // with at most so many vectors on this node, the index stays empty and searches are exact
	Effort     int   // multiplies the number of lists that a search reads; at least 1
}

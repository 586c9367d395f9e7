package storeapi

import (
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/vector/sketch"
)

// Match asks for the rows whose indexed column has a value. It is leave, not an order: there may be more, of values with the same term, and all rows where the index isn't known, or one row is
// asked for. What a merge of replicas needs is there: a row that has the value once merged has it on some replica before.
type Match struct {
	Index row.StorageID
	Value []byte
	// Global, in the place of Value, are the values to look up in a global index. The coordinator does that: it doesn't travel.
	Global [][]byte
}

// Between asks for the rows whose indexed column lies from one value to another, both included; nil: there is no such bound. The index's terms have to be in the order of its values.
type Between struct {
	Low, High []byte
	// Parts, unless it is nil, are the only ranges within it that are needed. They ascend, and have both bounds.
	Parts []Between
}

// Lead is one way to a query's rows: what ReadSpec has as Match and Between.
type Lead struct {
	Match   *Match
	Between *Between
}

// Nearest is leave to skip the rows of a range of tokens that are surely not among those with the most similar vectors. A page that skips any is the range's only one.
// Pages of replicas that differ can't be merged: what outranked a row here may be deleted there.
type Nearest struct {
	Column  row.ColumnID // a regular one
	Measure sketch.Measure
	Vector  []byte
	Rows    int
	// Approximate allows an approximate index to answer, which may skip some of the nearest rows too.
	Approximate bool
}

// Index is a secondary index, or a materialized view (view.go), of a table on disk.
//
// An entry is a hint, the row decides. Each cell that is written gets an entry in its mutation's own batch, and no write takes one away (indexsweep.go does): updates, deletes, expiry and late, lower
// timestamps leave entries too many, never too few. Who reads by them looks at each row (indexread.go). So writes stay blind, and whatever ends in Apply (hints,
// repairs, streams) carries rows alone.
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
	// ReadsRows says that Values needs the whole row, and not only what a write has of it (indexrows.go).
	ReadsRows bool
	// Decides, unless it is nil, reports a write that leaves its row with the write's own term, or one that has its entry already.
	Decides func(fragment row.View) bool
	// Touches, unless it is nil, reports whether a fragment has a cell of a column that Values depends on.
	Touches func(fragment row.View) bool
	// Place makes it a view: where a row stands in it at a time; false: nowhere.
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

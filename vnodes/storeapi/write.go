package storeapi

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
)

// WriteClass says how much of the disk's reserve a write may use. A disk that admits a class admits the higher ones.
// The numbers are on the wire.
type WriteClass uint8

const (
	// Growing writes add data. They use none of the reserve.
	Growing WriteClass = iota
	// Deleting writes are tombstones, and the records that a deletion requires.
	Deleting
	// Decided writes complete a transaction that has committed, so readers wait for them.
	Decided
)

// ClassOf returns the class of a mutation by its cells alone.
func ClassOf(m *row.Mutation) WriteClass {
	h, err := row.DecodeHeader(m.Header)
	if err != nil || HasValues(h.Static) || slices.ContainsFunc(m.Rows, func(e row.Entry) bool { return HasValues(e.Fragment) }) {
		return Growing
	}
	return Deleting
}

// HasValues reports whether a row has a cell that is not a tombstone.
func HasValues(v row.View) bool {
	x := v.Index()
	for i := range x.Len() {
		if kind := x.At(i).Kind; kind != row.Tombstone && kind != row.ComplexTombstone {
			return true
		}
	}
	return false
}

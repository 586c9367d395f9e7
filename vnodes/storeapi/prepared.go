package storeapi

import "github.com/nodedb/nodedb/vnodes/row"

// PreparedRows is rows of one table in SSTables, with the entries of its indexes. They are not part of the store until
// Commit, which shows all at once and has the effect of writing them. It is not safe for concurrent use.
type PreparedRows interface {
	// Add takes the next mutations, in the order of the store. The first may continue the last one's partition.
	Add(ms []row.Mutation) error
	// TakeDigest returns a hash of the rows that were added since its last call. It doesn't depend on how they were divided.
	TakeDigest() uint64
	// Finish completes the files. No Add may follow.
	Finish() error
	// Commit returns once the rows are visible and durable. After an error they may be, and writing them does no harm.
	// REQUIRES: Finish has succeeded.
	Commit() error
	// Discard deletes the files that Commit has not taken.
	Discard()
}

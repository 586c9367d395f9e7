// Package limits has every limit of size that data meets on its way: what is written has to be stored, read, repaired, streamed and answered, so each limit
// follows from the one before it. It imports nothing. Start reading at Key; limits_test.go has what must hold between them.
package limits

const (
	kib = 1 << 10
	mib = 1 << 20
)

// One value, one row, one partition. What may be written is below what decoders take, of older nodes too: those never change.
const (
	// Key bounds a serialized partition key.
	Key = 65535
	// Clustering bounds an encoded clustering key: CQL allows 65,535 bytes of values, and their order-preserving encoding may take more than twice as many.
	Clustering = 4 * Key
	// Mutation bounds an encoded mutation, its key included: so also a cell, a statement's or a batch's writes, and a hint.
	Mutation = 16 * mib
	// LoggedMutation takes the place of Mutation in a table with a change log, whose batches are mutations themselves.
	LoggedMutation = Mutation - mib
	// Row is where a row, or what a partition holds beside its rows, may not grow any more. Writes read nothing, so it is known a little late, and differently on each
	// replica: a row may end above it, by what is written meanwhile. So nothing that a row meets afterwards has this limit: it travels in parts of Part.
	Row = 32 * mib
)

// What travels and is stored together.
const (
	// Part is the size of the mutations that a larger row, or partition, is cut into where it travels. A larger cell goes alone.
	Part = 4 * mib
	// LargePage is the size above which a page of a read has a large row: other pages end soon after 1 MiB.
	LargePage = 2 * mib
	// Items bounds the mutations of one message.
	Items = 1 << 16
	// Message bounds the mutations of one message between nodes, in bytes, unless there is only one.
	Message = Mutation
	// Apply bounds what storage writes as one, in bytes as they are stored: half a memtable.
	Apply = 32 * mib
	// Frame bounds a request between nodes.
	Frame = 32 * mib
	// Answer bounds an answer between nodes: a page ends behind the row that fills it, however large that is, and a snapshot of the metadata has all of the schema.
	Answer = 256 * mib
)

// What clients send and get.
const (
	// Before bounds what a statement reads before it writes, as for the index of a list's element.
	Before = Row + Mutation
	// Statement bounds the text of a statement, in CQL or SQL, as in Cassandra.
	Statement = 16 * mib
	// Batch bounds the mutations of a CQL batch together.
	Batch = Mutation
	// BatchEntry bounds a batch in the batch log: its mutations, and a few bytes for each.
	BatchEntry = 20 * mib
	// Result bounds the rows of a SELECT that isn't paged.
	Result = 64 * mib
	// ClientFrame bounds a frame of the CQL protocol, as in Cassandra.
	ClientFrame = 256 * mib
	// OneRequest is the least default of request_memory_limit: room for the largest statement or result, in all the forms
	// that it takes. AllRequests is the least default of request_memory.
	OneRequest  = 3 * Result
	AllRequests = OneRequest + Result
)

// The cluster's metadata.
const (
	// Entry bounds an entry of the metadata log: a CREATE TABLE, say.
	Entry = 1 * mib
	// Schema is where the schema may not grow any more.
	Schema = 64 * mib
	// System bounds system entries that are written as one, among them the snapshot of all metadata.
	System = 128 * mib
)

// Overhead is more than what stands around a thing that travels or is stored: lengths, fences, ids, a position.
const Overhead = 512 * kib

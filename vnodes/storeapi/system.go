package storeapi

import (
	"encoding/binary"

	"github.com/nodedb/nodedb/vnodes/row"
)

// Pair is an entry of the system key space.
type Pair struct {
	Key   string
	Value []byte // nil deletes
}

// System is the part of the store that keeps a node's own records.
type System interface {
	GetSystem(key string) ([]byte, error)
	PutSystem(pairs ...Pair) error
}

// TableEntry names a system entry that belongs to a table, and goes with it when the table is dropped or truncated.
func TableEntry(id row.StorageID, name string) string {
	return string(binary.BigEndian.AppendUint32([]byte(TableEntries), uint32(id))) + name
}

// TableEntries is what the name of each TableEntry begins with.
const TableEntries = "table/"

// PrivateEntries are the prefixes, in ascending order, of the system entries that may hold secrets. They have SSTables of
// their own, which are in no checkpoint, and so in no snapshot or backup.
var PrivateEntries = []string{"metalog/", "security/"}

package wire

import (
	"encoding/binary"
	"hash/fnv"
	"slices"
	"sync"
)

// PayloadBindings comes with each page of a CQL SELECT that names columns, under OptionReportEngine. Each page looks
// the names up again, and the payload says which columns it found. For each name:
//
//	hash of the name, 8 bytes | id of the column, 8 bytes
const PayloadBindings = "nodedb-column-bindings"

const bindingBytes = 8 + ColumnIDBytes

// AppendBinding appends a name to a value of PayloadBindings.
func AppendBinding(dst []byte, name string, id uint64) []byte {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // never fails
	return binary.BigEndian.AppendUint64(h.Sum(dst), id)
}

// Bindings remembers which column each name has meant in the pages of a result. It is safe for concurrent use.
type Bindings struct{ ids sync.Map }

// Agree records a value of PayloadBindings. It returns false if a name has meant another column before.
func (b *Bindings) Agree(page []byte) bool {
	for binding := range slices.Chunk(page, bindingBytes) {
		if len(binding) < bindingBytes {
			return false
		}
		name, id := binary.BigEndian.Uint64(binding), binary.BigEndian.Uint64(binding[8:])
		if first, _ := b.ids.LoadOrStore(name, id); first != id {
			return false
		}
	}
	return true
}

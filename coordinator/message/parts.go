package message

import (
	"encoding/binary"

	"github.com/nodedb/nodedb/vnodes/base/fields"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// The parts of a range of terms travel in the unused value of the read's match, as bounds that follow their lengths.
// A node that ignores them answers for the whole range.

func packParts(b *storeapi.Between) (packed []byte) {
	for i := 0; b != nil && i < len(b.Parts); i++ {
		for _, bound := range [][]byte{b.Parts[i].Low, b.Parts[i].High} {
			packed = append(binary.AppendUvarint(packed, uint64(len(bound))), bound...)
		}
	}
	return packed
}

// unpackParts returns nil for what it cannot read.
func unpackParts(packed []byte) (parts []storeapi.Between) {
	for r := (fields.Reader{Rest: packed, Invalid: row.ErrCorrupt}); len(r.Rest) > 0; {
		low := r.Take("bound", r.Count("length"))
		high := r.Take("bound", r.Count("length"))
		if r.Err != nil {
			return nil
		}
		parts = append(parts, storeapi.Between{Low: low, High: high})
	}
	return parts
}

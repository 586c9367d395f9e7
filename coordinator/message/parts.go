package message

import (
	"encoding/binary"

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
	for len(packed) > 0 {
		var bounds [2][]byte
		for i := range bounds {
			size, n := binary.Uvarint(packed)
			if n <= 0 || size > uint64(len(packed)-n) {
				return nil
			}
			bounds[i], packed = packed[n:n+int(size)], packed[n+int(size):]
		}
		parts = append(parts, storeapi.Between{Low: bounds[0], High: bounds[1]})
	}
	return parts
}

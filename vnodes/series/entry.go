package series

import (
	"fmt"
	"sync"

	"github.com/klauspost/compress/s2"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// An entry of a table's log is a batch as it travels (batch.go), or else compressed:
//
//	| 0x80 u8 | an S2 block of the batch's sections |
//
// Rows repeat their keys and columns, so compressing them costs less than writing, flushing and compacting them.
const entryCompressed = 0x80

// minCompressedBytes is the size from which an entry is compressed.
var minCompressedBytes = sizes.Vary("series.minCompressedBytes", 1<<10, 16)

var entryScratch = sync.Pool{New: func() any { return new([]byte) }}

// AppendEntry appends the batch as an entry of its table's log.
func (b *Batch) AppendEntry(dst []byte) []byte {
	if len(b.Sections) < minCompressedBytes {
		return b.Append(dst)
	}
	scratch := entryScratch.Get().(*[]byte)
	defer buffers.Return(&entryScratch, scratch)
	*scratch = s2.Encode((*scratch)[:cap(*scratch)], b.Sections)
	return append(append(dst, entryCompressed), *scratch...)
}

// DecodeEntry reads and checks an entry of a table's log. The batch may alias it.
func DecodeEntry(id row.StorageID, entry []byte) (b Batch, err error) {
	if len(entry) == 0 || entry[0] != entryCompressed {
		b, _, err = DecodeBatch(entry)
		return b, err
	}
	size, err := s2.DecodedLen(entry[1:])
	if err == nil && size <= limits.Apply {
		b.Sections, err = s2.Decode(nil, entry[1:])
	}
	if err != nil || size > limits.Apply {
		return Batch{}, fmt.Errorf("%w: a compressed batch of points", row.ErrCorrupt)
	}
	b.Storage = id
	_, err = b.Check()
	return b, err
}

package direct

import (
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
)

// headersProperty is a block property: one byte if the block has an entry of a partition's header, and else empty.
// Older releases ignore it. In a file without it, any block may have headers.
const headersProperty = "nodedb.headers.v1"

// headerMarks implements pebble.BlockPropertyCollector.
type headerMarks struct {
	isHeader func(key []byte) bool
	seen     bool // in the current block
}

// MarkHeaders returns a collector that lets GetWithHeader skip the blocks without headers.
func MarkHeaders(isHeader func(key []byte) bool) func() pebble.BlockPropertyCollector {
	return func() pebble.BlockPropertyCollector { return &headerMarks{isHeader: isHeader} }
}

func (m *headerMarks) AddPointKey(key sstable.InternalKey, _ []byte) error {
	m.seen = m.seen || m.isHeader(key.UserKey)
	return nil
}

func (m *headerMarks) FinishDataBlock(buf []byte) ([]byte, error) {
	if m.seen {
		buf, m.seen = append(buf, 1), false
	}
	return buf, nil
}

func (*headerMarks) Name() string                                { return headersProperty }
func (*headerMarks) AddRangeKeys(sstable.Span) error             { return nil }
func (*headerMarks) FinishIndexBlock(buf []byte) ([]byte, error) { return buf, nil }
func (*headerMarks) FinishTable(buf []byte) ([]byte, error)      { return buf, nil }
func (*headerMarks) AddPrevDataBlockToIndexBlock()               {}
func (*headerMarks) SupportsSuffixReplacement() bool             { return false }

func (*headerMarks) AddCollectedWithSuffixReplacement(_, _, _ []byte) error {
	return errors.ErrUnsupported
}

// mayHaveHeaders takes a file's headersProperty, which begins with the collector's id, and the properties of one of its
// blocks. Those that are not empty are stored as:
//
//	| id of the collector u8 | length uvarint | bytes |
func mayHaveHeaders(ofFile string, ofBlock []byte) bool {
	if ofFile == "" {
		return true
	}
	for len(ofBlock) > 0 {
		length, n := binary.Uvarint(ofBlock[1:])
		if ofBlock[0] == ofFile[0] || n <= 0 || length > uint64(len(ofBlock)-1-n) {
			return true
		}
		ofBlock = ofBlock[1+n+int(length):]
	}
	return false
}

package storage

import (
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// Tables share SSTables and blocks. So that a damaged block concerns only its own tables, each SSTable lists its tables
// in a property. Older releases ignore it, and their files and streamed ones lack it.
//
//	| Pebble's id of the collector u8 | for each table: storage u32 | first token i64 | last token i64 | entries u64 |
//
// The numbers are big-endian.
const contentsProperty = "nodedb.contents.v1"

// tableContents is what an SSTable has of one table.
type tableContents struct {
	Span
	Entries uint64
}

// contents has the tables of an SSTable, ascending.
type contents []tableContents

// add counts a key. Keys must ascend.
func (c *contents) add(key []byte) {
	id, token := keys.TableOfBound(key), keys.TokenOfBound(key)
	if n := len(*c); n == 0 || (*c)[n-1].Storage != id {
		*c = append(*c, tableContents{Span: Span{Storage: id, First: token}})
	}
	last := &(*c)[len(*c)-1]
	last.Last, last.Entries = token, last.Entries+1
}

func decodeContents(property string) (c contents, ok bool) {
	if property == "" {
		return nil, false
	}
	c = make(contents, (len(property)-1)/binary.Size(tableContents{}))
	n, err := binary.Decode([]byte(property[1:]), binary.BigEndian, c)
	return c, err == nil && n == len(property)-1
}

// contentsCollector implements pebble.BlockPropertyCollector. It adds nothing to the index.
type contentsCollector struct{ contents }

func newContentsCollector() pebble.BlockPropertyCollector { return &contentsCollector{} }

func (c *contentsCollector) AddPointKey(key sstable.InternalKey, _ []byte) error {
	c.add(key.UserKey)
	return nil
}

func (c *contentsCollector) FinishTable(buf []byte) ([]byte, error) {
	return binary.Append(buf, binary.BigEndian, c.contents)
}

func (*contentsCollector) Name() string                                { return contentsProperty }
func (*contentsCollector) AddRangeKeys(sstable.Span) error             { return nil }
func (*contentsCollector) FinishDataBlock(buf []byte) ([]byte, error)  { return buf, nil }
func (*contentsCollector) FinishIndexBlock(buf []byte) ([]byte, error) { return buf, nil }
func (*contentsCollector) AddPrevDataBlockToIndexBlock()               {}
func (*contentsCollector) SupportsSuffixReplacement() bool             { return false }

func (*contentsCollector) AddCollectedWithSuffixReplacement(_, _, _ []byte) error {
	return errors.ErrUnsupported
}

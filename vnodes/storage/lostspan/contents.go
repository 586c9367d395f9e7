package lostspan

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
const ContentsProperty = "nodedb.contents.v1"

// TableContents is what an SSTable has of one table.
type TableContents struct {
	Span
	Entries uint64
}

// Contents has the tables of an SSTable, ascending.
type Contents []TableContents

// Add counts a key. Keys must ascend.
func (c *Contents) Add(key []byte) {
	id, token := keys.TableOfBound(key), keys.TokenOfBound(key)
	if n := len(*c); n == 0 || (*c)[n-1].Storage != id {
		*c = append(*c, TableContents{Span: Span{Storage: id, First: token}})
	}
	last := &(*c)[len(*c)-1]
	last.Last, last.Entries = token, last.Entries+1
}

func DecodeContents(property string) (c Contents, ok bool) {
	if property == "" {
		return nil, false
	}
	c = make(Contents, (len(property)-1)/binary.Size(TableContents{}))
	n, err := binary.Decode([]byte(property[1:]), binary.BigEndian, c)
	return c, err == nil && n == len(property)-1
}

// contentsCollector implements pebble.BlockPropertyCollector. It adds nothing to the index.
type contentsCollector struct{ Contents }

func NewContentsCollector() pebble.BlockPropertyCollector { return &contentsCollector{} }

func (c *contentsCollector) AddPointKey(key sstable.InternalKey, _ []byte) error {
	c.Add(key.UserKey)
	return nil
}

func (c *contentsCollector) FinishTable(buf []byte) ([]byte, error) {
	return binary.Append(buf, binary.BigEndian, c.Contents)
}

func (*contentsCollector) Name() string                                { return ContentsProperty }
func (*contentsCollector) AddRangeKeys(sstable.Span) error             { return nil }
func (*contentsCollector) FinishDataBlock(buf []byte) ([]byte, error)  { return buf, nil }
func (*contentsCollector) FinishIndexBlock(buf []byte) ([]byte, error) { return buf, nil }
func (*contentsCollector) AddPrevDataBlockToIndexBlock()               {}
func (*contentsCollector) SupportsSuffixReplacement() bool             { return false }

func (*contentsCollector) AddCollectedWithSuffixReplacement(_, _, _ []byte) error {
	return errors.ErrUnsupported
}

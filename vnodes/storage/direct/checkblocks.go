package direct

import (
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// CheckBlocks verifies the checksums of an SSTable's blocks, except those from which the layout was read.
func CheckBlocks(f vfs.File, l *sstable.Layout) error {
	var blocks []block.Handle
	for _, h := range l.Data {
		blocks = append(blocks, h.Handle)
	}
	for _, h := range l.Filter {
		blocks = append(blocks, h.Handle)
	}
	var buf []byte
	for _, h := range append(blocks, l.RangeDel, l.RangeKey, l.BlobReferenceIndex, l.Properties) {
		if h.Length == 0 {
			continue
		}
		buf = alignedBytes(buf, int(h.Length)+block.TrailerLen)
		if err := ReadChecked(f, buf, int64(h.Offset)); err != nil {
			return err
		}
	}
	return nil
}

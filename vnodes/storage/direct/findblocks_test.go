package direct

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestTheBlockBehindDamageIsFoundWithEachCodec(t *testing.T) {
	for _, codec := range []*block.CompressionProfile{
		block.NoCompression, block.SnappyCompression, block.MinLZCompression, block.ZstdCompression,
	} {
		var out objstorage.MemObj
		w := sstable.NewWriter(&out, sstable.WriterOptions{Compression: codec, TableFormat: pebble.FormatTableFormatV6.MaxTableFormat()})
		for i := range 1000 {
			if err := w.Set(fmt.Appendf(nil, "key %05d", i), []byte("a value that compresses well")); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		content, end := out.Data(), uint64(out.Size())
		first, _ := blockAt(vfs.NewMemFile(content), 0, end)
		content[first.Length/2] ^= 1
		if next, ok := nextBlock(vfs.NewMemFile(content), 0, end); !ok || next.Offset != endOf(first) {
			t.Errorf("%s: %v follows %v", codec.Name, next, first)
		}
	}
}

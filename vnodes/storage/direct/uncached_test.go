package direct

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestUncachedIterLeavesTheBlockCacheAlone(t *testing.T) {
	needsDirect(t)
	const keys, files = 2000, 2
	db, err := pebble.Open("data", &pebble.Options{
		FS: vfs.NewMem(), CacheSize: 64 << 20, FormatMajorVersion: pebble.FormatColumnarBlocks, DisableAutomaticCompactions: true,
	})
	check(t, err)
	defer func() { check(t, db.Close()) }()
	for range files {
		for n := range uint64(keys) {
			check(t, db.Merge(testKey(n), bytes.Repeat(testKey(n), 10), pebble.NoSync))
		}
		check(t, db.Flush())
	}
	it, buffers, err := NewUncachedIter(db.NewIter, &pebble.IterOptions{LowerBound: testKey(0)})
	check(t, err)
	n := uint64(0)
	for it.First(); it.Valid() && bytes.Equal(it.Value(), bytes.Repeat(testKey(n), 10*files)); it.Next() {
		n++
	}
	check(t, it.Close())
	buffers.Release()
	if cached := db.Metrics().BlockCache.Count; n != keys || cached > 5*files {
		t.Errorf("%d of %d values are right, and %d blocks are cached", n, keys, cached)
	}
}

package storetest

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
)

var AllRowKeys = rowkey.OfTokens(core.AllTokens)

func ChangedSince(tb testing.TB, e *storage.Engine, id row.StorageID, version uint64) []rowkey.Interval {
	tb.Helper()
	list, _, known := e.Changed(id, version, AllRowKeys)
	if !known {
		tb.Fatal("the version is unknown")
	}
	return list
}

func CoversKeys(list []rowkey.Interval, parts ...rowkey.Interval) bool {
	return slices.Equal(rowkey.Intersect(list, parts), parts)
}

// WithVirtualTime runs a test in which synctest.Wait lets the merger finish.
func WithVirtualTime(t *testing.T, test func(*testing.T, *storage.Engine)) {
	synctest.Test(t, func(t *testing.T) {
		e := OpenTest(t, disk.Crashable())
		defer func() { Check(t, e.Close()) }()
		test(t, e)
	})
}

// AfterPowerLoss opens what was synced of a store, until the test ends.
func AfterPowerLoss(t *testing.T, fs *disk.MemFS) *storage.Engine {
	left, err := disk.Cut{}.Clone(fs)
	Check(t, err)
	e := OpenTest(t, left)
	t.Cleanup(func() { Check(t, e.Close()) })
	return e
}

package storage

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

func TestACutRewritesNothingBetweenTheDamageAndOtherWrites(t *testing.T) {
	const damaged, between, written = row.StorageID(21), row.StorageID(22), row.StorageID(23)
	fs := disk.Crashable()
	e := must(Open(Options{FS: fs, Dir: "data", Heal: true, scrubbing: true}))
	defer func() { check(t, e.Close()) }()
	check(t, e.SetTables(map[row.StorageID]TableKind{damaged: OnDisk, between: OnDisk, written: OnDisk}, written))
	filesOf := func(id row.StorageID) []pebble.SSTableInfo {
		return slices.Concat(must(e.db.SSTables(pebble.WithKeyRangeFilter(keys.TableSpan(id))))...)
	}
	for id := damaged; id <= written; id++ {
		writeRandom(t, e, id, 0, 400, 200)
		compactAll(t, e)
	}
	victim, before := filesOf(damaged)[0], numbersOf(filesOf(between))
	check(t, disk.FlipBit(fs, e.pathOf(&victim), 0.49))
	key := filesOf(written)[0].Smallest.UserKey
	defer must(fault.Enable(cutStep.Name(), func() error { return e.db.Delete(key, pebble.NoSync) }))()
	check(t, e.Integrity.CutOutDamage(t.Context(), scrubbed(t, e)))
	if left := scrubbed(t, e); len(left) > 0 {
		t.Errorf("damage is left: %v", left)
	}
	if after := numbersOf(filesOf(between)); !slices.Equal(after, before) {
		t.Errorf("the files %v of another table became %v", before, after)
	}
	flushes := e.db.Metrics().Flush.Count
	if check(t, e.Integrity.renew(t.Context(), &victim)); e.db.Metrics().Flush.Count != flushes {
		t.Error("a file that is no longer in use was renewed")
	}
}

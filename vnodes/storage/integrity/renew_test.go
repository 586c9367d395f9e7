package integrity_test

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

func TestACutRewritesNothingBetweenTheDamageAndOtherWrites(t *testing.T) {
	const damaged, between, written = row.StorageID(21), row.StorageID(22), row.StorageID(23)
	fs := disk.Crashable()
	e := Must(storage.Open(core.Options{FS: fs, Dir: "data", Heal: true, Scrubbing: true}))
	defer func() { Check(t, e.Close()) }()
	Check(t, e.SetTables(map[row.StorageID]core.TableKind{damaged: core.OnDisk, between: core.OnDisk, written: core.OnDisk}, written))
	filesOf := func(id row.StorageID) []pebble.SSTableInfo {
		return slices.Concat(Must(e.DB.SSTables(pebble.WithKeyRangeFilter(keys.TableSpan(id))))...)
	}
	for id := damaged; id <= written; id++ {
		writeRandom(t, e, id, 0, 400, 200)
		compactAll(t, e)
	}
	victim, before := filesOf(damaged)[0], storefile.NumbersOf(filesOf(between))
	Check(t, disk.FlipBit(fs, e.PathOf(&victim), 0.49))
	key := filesOf(written)[0].Smallest.UserKey
	defer Must(fault.Enable(integrity.CutStep.Name(), func() error { return e.DB.Delete(key, pebble.NoSync) }))()
	Check(t, e.Integrity.CutOutDamage(t.Context(), Scrubbed(t, e)))
	if left := Scrubbed(t, e); len(left) > 0 {
		t.Errorf("damage is left: %v", left)
	}
	if after := storefile.NumbersOf(filesOf(between)); !slices.Equal(after, before) {
		t.Errorf("the files %v of another table became %v", before, after)
	}
	flushes := e.DB.Metrics().Flush.Count
	if Check(t, e.Integrity.Renew(t.Context(), &victim)); e.DB.Metrics().Flush.Count != flushes {
		t.Error("a file that is no longer in use was renewed")
	}
}

package core_test

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/changed"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

func versionNow(e *storage.Engine) uint64 {
	_, now, _ := e.Changed(TestTable, 0, AllRowKeys)
	return now
}

func isKnown(e *storage.Engine, version uint64) bool {
	_, _, known := e.Changed(TestTable, version, AllRowKeys)
	return known
}

func TestChangesOutliveCleanStops(t *testing.T) {
	fs := disk.Crashable()
	var versions []uint64
	var written []rowkey.Interval
	for i := range 4 {
		e := OpenTest(t, fs)
		_, memory, _ := e.Changed(MemoryTable, 0, AllRowKeys)
		if m := Insert(TestTable, fmt.Sprint(i), "c", 1, "v"); i != 1 { // one process only reads
			versions, written = append(versions, versionNow(e)), append(written, firstRowOf(m))
			Apply(t, e, m)
		}
		Check(t, e.Close())
		e = OpenTest(t, fs)
		for j, version := range versions {
			want := rowkey.Union(slices.Clone(written[j:]))
			if list, _, known := e.Changed(TestTable, version, AllRowKeys); !known || !slices.Equal(list, want) {
				t.Errorf("start %d, version %d: %v, %v; want %v", i, j, list, known, want)
			}
		}
		if _, _, known := e.Changed(MemoryTable, memory, AllRowKeys); known {
			t.Error("a memory table's version outlives its rows")
		}
		Check(t, e.Close())
	}
}

func TestAQuietTableIsSealedUntilItChanges(t *testing.T) {
	file, _ := OneFile(t)
	changes := map[string]func(*storage.Engine) error{
		"write": func(e *storage.Engine) error { return ApplyErr(e, Insert(TestTable, "b", "c", 1, "v")) },
		"range": func(e *storage.Engine) error { return e.DeleteRange(TestTable, Everything) },
		"ingest": func(e *storage.Engine) error {
			in := e.NewIngest(TestTable, Everything, 0)
			return errors.Join(in.Add(slices.Clone(file)), in.Commit())
		},
	}
	for name, change := range changes {
		for _, mode := range []core.SyncMode{core.SyncBatch, core.SyncPeriodic} {
			synctest.Test(t, func(t *testing.T) {
				fs := disk.Crashable()
				e := OpenTest(t, fs, func(o *core.Options) { o.Sync, o.SyncPeriod = mode, time.Hour })
				defer func() { Check(t, e.Close()) }()
				versionNow(e)
				Apply(t, e, Insert(TestTable, "a", "c", 1, "v"))
				version := versionNow(e)
				time.Sleep(core.SealAfter + 3*core.SealLook) // virtual time
				Check(t, e.Sync())
				if !isKnown(AfterPowerLoss(t, fs), version) {
					t.Errorf("%s, mode %d: the quiet table has no seal", name, mode)
				}
				Check(t, change(e))
				if isKnown(AfterPowerLoss(t, fs), version) {
					t.Errorf("%s, mode %d: the seal outlives the change", name, mode)
				}
			})
		}
	}
}

func TestVersionsOfAnotherHistoryAreUnknown(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	shared := versionNow(e)
	Check(t, e.Close())
	rolledBack := AfterPowerLoss(t, fs)
	e = OpenTest(t, fs)
	Apply(t, e, Insert(TestTable, "a", "c", 1, "v"))
	Apply(t, rolledBack, Insert(TestTable, "b", "c", 1, "v"))
	if isKnown(rolledBack, versionNow(e)) || !isKnown(rolledBack, shared) {
		t.Error("the copy must know only the version from before it was made")
	}
	Check(t, e.Close())
}

// A store that is opened to be scrubbed ignores seals, as an older release does.
func TestSealsAreVoidAfterAProcessThatIgnoresThem(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	version := versionNow(e)
	Check(t, e.Close())
	e = OpenTest(t, fs, func(o *core.Options) { o.Scrubbing = true })
	Apply(t, e, Insert(TestTable, "a", "c", 1, "v"))
	Check(t, e.Close())
	e = OpenTest(t, fs)
	e.Seals.RecordKeeper() // as when another table is sealed
	Check(t, e.Close())
	if isKnown(AfterPowerLoss(t, fs), version) {
		t.Error("the seal still counts")
	}
}

func TestADeletedRangeLeavesOtherRangesUnchanged(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	version := versionNow(e)
	Check(t, errors.Join(e.DeleteRange(TestTable, vnodes.Range{Start: 10, End: 20}), e.Close()))
	e = AfterPowerLoss(t, fs)
	want := []rowkey.Interval{rowkey.OfTokens(vnodes.Range{Start: 10, End: 20})}
	if list := ChangedSince(t, e, TestTable, version); !slices.Equal(list, want) {
		t.Errorf("changed: %q", list)
	}
}

func TestASealGoesWithItsTable(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	version := versionNow(e)
	Check(t, e.Close())
	e = OpenTest(t, fs)
	Check(t, e.SetTables(map[row.StorageID]core.TableKind{}, 10))
	Check(t, errors.Join(e.Dropper.DropAbsent(), e.Close()))
	if isKnown(AfterPowerLoss(t, fs), version) {
		t.Error("the seal is still there")
	}
}

func TestAWriteVoidsTheDraftOfASeal(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	defer func() { Check(t, e.Close()) }()
	version := versionNow(e)
	Apply(t, e, Insert(TestTable, "a", "c", 1, "v"))
	e.Seals.RecordKeeper()
	drafts := e.Seals.Draft(e.Seals.Unsealed())
	Apply(t, e, Insert(TestTable, "b", "c", 1, "v"))
	if e.Seals.Store(drafts); isKnown(AfterPowerLoss(t, fs), version) {
		t.Error("the seal lacks a write")
	}
}

func TestSealingBehindAStalledWriteLetsTimePass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := OpenTest(t, disk.Crashable())
		defer func() { Check(t, e.Close()) }()
		e.Order.RLock()
		versionNow(e)
		time.Sleep(time.Second) // virtual time
		e.Order.RUnlock()
		time.Sleep(time.Second)
		if e.Seals.LogOf(TestTable) == nil {
			t.Error("the table has no seal")
		}
	})
}

// Package changed compares the second line of the file with a log that it makes.
func TestGoldenSeal(t *testing.T) {
	lines := strings.Fields(string(Must(os.ReadFile("../../../testdata/storage/seal.txt"))))
	seal := changed.Decode(Must(hex.DecodeString(lines[1]))).Snapshot().Encode(core.MaxSealBytes)
	Golden(t, "seal.txt", fmt.Sprintf("%x\n%x\n", core.SealKey(TestTable), seal))
}

package storage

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
	"github.com/nodedb/nodedb/vnodes/storage/changed"
)

func versionNow(e *Engine) uint64 {
	_, now, _ := e.Changed(testTable, 0, allRowKeys)
	return now
}

func isKnown(e *Engine, version uint64) bool {
	_, _, known := e.Changed(testTable, version, allRowKeys)
	return known
}

// afterPowerLoss opens what was synced of a store, until the test ends.
func afterPowerLoss(t *testing.T, fs *disk.MemFS) *Engine {
	left, err := disk.Cut{}.Clone(fs)
	check(t, err)
	e := openTest(t, left)
	t.Cleanup(func() { check(t, e.Close()) })
	return e
}

func TestChangesOutliveCleanStops(t *testing.T) {
	fs := disk.Crashable()
	var versions []uint64
	var written []rowkey.Interval
	for i := range 4 {
		e := openTest(t, fs)
		_, memory, _ := e.Changed(memoryTable, 0, allRowKeys)
		if m := insert(testTable, fmt.Sprint(i), "c", 1, "v"); i != 1 { // one process only reads
			versions, written = append(versions, versionNow(e)), append(written, firstRowOf(m))
			apply(t, e, m)
		}
		check(t, e.Close())
		e = openTest(t, fs)
		for j, version := range versions {
			want := rowkey.Union(slices.Clone(written[j:]))
			if list, _, known := e.Changed(testTable, version, allRowKeys); !known || !slices.Equal(list, want) {
				t.Errorf("start %d, version %d: %v, %v; want %v", i, j, list, known, want)
			}
		}
		if _, _, known := e.Changed(memoryTable, memory, allRowKeys); known {
			t.Error("a memory table's version outlives its rows")
		}
		check(t, e.Close())
	}
}

func TestAQuietTableIsSealedUntilItChanges(t *testing.T) {
	file, _ := oneFile(t)
	changes := map[string]func(*Engine) error{
		"write": func(e *Engine) error { return applyErr(e, insert(testTable, "b", "c", 1, "v")) },
		"range": func(e *Engine) error { return e.DeleteRange(testTable, everything) },
		"ingest": func(e *Engine) error {
			in := e.NewIngest(testTable, everything, 0)
			return errors.Join(in.Add(slices.Clone(file)), in.Commit())
		},
	}
	for name, change := range changes {
		for _, mode := range []SyncMode{SyncBatch, SyncPeriodic} {
			synctest.Test(t, func(t *testing.T) {
				fs := disk.Crashable()
				e := openTest(t, fs, func(o *Options) { o.Sync, o.SyncPeriod = mode, time.Hour })
				defer func() { check(t, e.Close()) }()
				versionNow(e)
				apply(t, e, insert(testTable, "a", "c", 1, "v"))
				version := versionNow(e)
				time.Sleep(sealAfter + 3*sealLook) // virtual time
				check(t, e.Sync())
				if !isKnown(afterPowerLoss(t, fs), version) {
					t.Errorf("%s, mode %d: the quiet table has no seal", name, mode)
				}
				check(t, change(e))
				if isKnown(afterPowerLoss(t, fs), version) {
					t.Errorf("%s, mode %d: the seal outlives the change", name, mode)
				}
			})
		}
	}
}

func TestVersionsOfAnotherHistoryAreUnknown(t *testing.T) {
	fs := disk.Crashable()
	e := openTest(t, fs)
	shared := versionNow(e)
	check(t, e.Close())
	rolledBack := afterPowerLoss(t, fs)
	e = openTest(t, fs)
	apply(t, e, insert(testTable, "a", "c", 1, "v"))
	apply(t, rolledBack, insert(testTable, "b", "c", 1, "v"))
	if isKnown(rolledBack, versionNow(e)) || !isKnown(rolledBack, shared) {
		t.Error("the copy must know only the version from before it was made")
	}
	check(t, e.Close())
}

// A store that is opened to be scrubbed ignores seals, as an older release does.
func TestSealsAreVoidAfterAProcessThatIgnoresThem(t *testing.T) {
	fs := disk.Crashable()
	e := openTest(t, fs)
	version := versionNow(e)
	check(t, e.Close())
	e = openTest(t, fs, func(o *Options) { o.scrubbing = true })
	apply(t, e, insert(testTable, "a", "c", 1, "v"))
	check(t, e.Close())
	e = openTest(t, fs)
	e.seals.recordKeeper() // as when another table is sealed
	check(t, e.Close())
	if isKnown(afterPowerLoss(t, fs), version) {
		t.Error("the seal still counts")
	}
}

func TestADeletedRangeLeavesOtherRangesUnchanged(t *testing.T) {
	fs := disk.Crashable()
	e := openTest(t, fs)
	version := versionNow(e)
	check(t, errors.Join(e.DeleteRange(testTable, vnodes.Range{Start: 10, End: 20}), e.Close()))
	e = afterPowerLoss(t, fs)
	want := []rowkey.Interval{rowkey.OfTokens(vnodes.Range{Start: 10, End: 20})}
	if list := changedSince(t, e, testTable, version); !slices.Equal(list, want) {
		t.Errorf("changed: %q", list)
	}
}

func TestASealGoesWithItsTable(t *testing.T) {
	fs := disk.Crashable()
	e := openTest(t, fs)
	version := versionNow(e)
	check(t, e.Close())
	e = openTest(t, fs)
	check(t, e.SetTables(map[row.StorageID]TableKind{}, 10))
	check(t, errors.Join(e.Dropper.dropAbsent(), e.Close()))
	if isKnown(afterPowerLoss(t, fs), version) {
		t.Error("the seal is still there")
	}
}

func TestAWriteVoidsTheDraftOfASeal(t *testing.T) {
	fs := disk.Crashable()
	e := openTest(t, fs)
	defer func() { check(t, e.Close()) }()
	version := versionNow(e)
	apply(t, e, insert(testTable, "a", "c", 1, "v"))
	e.seals.recordKeeper()
	drafts := e.seals.draft(e.seals.unsealed())
	apply(t, e, insert(testTable, "b", "c", 1, "v"))
	if e.seals.store(drafts); isKnown(afterPowerLoss(t, fs), version) {
		t.Error("the seal lacks a write")
	}
}

func TestSealingBehindAStalledWriteLetsTimePass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := openTest(t, disk.Crashable())
		defer func() { check(t, e.Close()) }()
		e.order.RLock()
		versionNow(e)
		time.Sleep(time.Second) // virtual time
		e.order.RUnlock()
		time.Sleep(time.Second)
		if e.seals.logOf(testTable) == nil {
			t.Error("the table has no seal")
		}
	})
}

// Package changed compares the second line of the file with a log that it makes.
func TestGoldenSeal(t *testing.T) {
	lines := strings.Fields(string(must(os.ReadFile("../../testdata/storage/seal.txt"))))
	seal := changed.Decode(must(hex.DecodeString(lines[1]))).Snapshot().Encode(maxSealBytes)
	golden(t, "seal.txt", fmt.Sprintf("%x\n%x\n", sealKey(testTable), seal))
}

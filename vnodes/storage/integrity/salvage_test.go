package integrity_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// afterPurge salvages into a store whose purge horizon is above all rows.
type afterPurge struct{ IntoStore }

func (afterPurge) MayBePurged(row.StorageID, vnodes.Token) int64 { return 100 }

func writeRandom(t *testing.T, e *storage.Engine, id row.StorageID, first, end, size int) {
	random, value := rand.NewChaCha8([32]byte{byte(id), byte(first)}), make([]byte, size)
	var ms []row.Mutation
	for i := first; i < end; i++ {
		Must(random.Read(value))
		ms = append(ms, Insert(id, fmt.Sprint(i), "c", 1, string(value)))
	}
	Check(t, e.ApplyParts(ms))
}

func compactAll(t *testing.T, e *storage.Engine) {
	Check(t, errors.Join(e.DB.Flush(), e.DB.Compact(t.Context(), []byte{0}, []byte{1}, false)))
}

// flushedFile flushes, and returns the new SSTable of rows.
func flushedFile(t *testing.T, e *storage.Engine) string {
	Check(t, e.DB.Flush())
	return e.PathOf(new(slices.MaxFunc(Must(e.SSTables()), func(a, b pebble.SSTableInfo) int { return int(a.FileNum) - int(b.FileNum) })))
}

func remainingRows(t *testing.T, e *storage.Engine, id row.StorageID) int {
	return len(Values(ReadAll(t, e, storeapi.ReadSpec{Storage: id, Range: Everything, Remains: true})))
}

func flipAt(offsets ...uint64) func([]byte) []byte {
	return func(b []byte) []byte {
		for _, at := range offsets {
			b[at] ^= 4
		}
		return b
	}
}

func TestASharedBlockCostsOnlyItsOwnTables(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const a, between, c = row.StorageID(21), row.StorageID(22), row.StorageID(23)
	open := func(fs disk.FS) *storage.Engine {
		e := Must(storage.Open(core.Options{FS: fs, Dir: "data", Heal: true, SalvageDir: "snapshots", Scrubbing: true}))
		Check(t, e.SetTables(map[row.StorageID]core.TableKind{a: core.OnDisk, between: core.OnDisk, c: core.OnDisk}, c))
		return e
	}
	for _, recent := range []int{10, 100} { // the file's only block, and one in its middle
		for crashAt := range 6 {
			fs := disk.Crashable()
			e := open(fs)
			for id := a; id <= c; id++ {
				writeRandom(t, e, id, 0, 200, 200)
			}
			compactAll(t, e)
			writeRandom(t, e, a, 200, 200+recent, 200)
			writeRandom(t, e, c, 200, 200+recent, 200)
			Check(t, disk.FlipBit(fs, flushedFile(t, e), 0.49))
			crashed, steps := fs, 0
			disarm := Must(fault.Enable(integrity.CutStep.Name(), func() error {
				if steps++; steps == crashAt {
					crashed = Must(disk.Cut{}.Clone(fs))
				}
				return nil
			}))
			damage := Scrubbed(t, e)
			err := e.Integrity.CutOutDamage(t.Context(), damage)
			disarm()
			if Check(t, errors.Join(err, e.Close())); len(damage[0].Missing) != 2 {
				t.Fatalf("missing: %v", damage[0].Missing)
			}
			e = open(crashed)
			Check(t, e.Integrity.CutOutDamage(t.Context(), Scrubbed(t, e)))
			if crashAt == 0 && direct.Enabled() && e.Loss().Concerns(between) {
				t.Errorf("lost: %v", e.Loss().Spans)
			}
			RegainFrom(t, e, nil)
			lost := 2*(200+recent) - remainingRows(t, e, a) - remainingRows(t, e, c)
			if lost == 0 || lost > min(2*recent, core.BlockBytes/200) || remainingRows(t, e, between) != 200 {
				t.Errorf("%d recent rows, crash at step %d: %d are lost", recent, crashAt, lost)
			}
			Check(t, e.Close())
		}
	}
}

func TestOnlyDoubtfulRowsAreWithheld(t *testing.T) {
	const rows, purged = 300, 100
	fs := disk.Crashable()
	e := OpenTest(t, fs, Healing, Uncompacted)
	writeRandom(t, e, TestTable, 0, rows, 2*storeapi.DefaultByteLimit/purged)
	compactAll(t, e)
	var deleted []row.Mutation
	for i := range purged { // as a sweep does
		m := Insert(TestTable, fmt.Sprint(i), "c", 1, "")
		Check(t, e.DB.Delete(append(keys.AppendPrefix(nil, TestTable, m.Token, m.Key), keys.MarkerRow, 'c'), nil))
		deleted = append(deleted, m)
	}
	Check(t, disk.FlipBit(fs, flushedFile(t, e), 0.1))
	Check(t, e.Integrity.CutOutDamage(t.Context(), Scrubbed(t, e)))
	for range 2 {
		Check(t, e.Close())
		e = OpenTest(t, fs, Healing)
		Must(e.Integrity.Salvage(t.Context(), afterPurge{IntoStore{Engine: e}}))
	}
	if _, err := e.Sweep(t.Context(), TestTable, row.Purge{Horizon: 100}, 100, 100, nil); !errors.Is(err, storeapi.ErrLost) {
		t.Errorf("a sweep beside withheld rows: %v", err)
	}
	withheld, pages := 0, 0
	for from := ""; pages == 0 || from != ""; pages++ {
		ms, next, err := e.Integrity.Withheld(TestTable, Everything, from)
		Check(t, err)
		withheld, from = withheld+len(ms), next
	}
	back := remainingRows(t, e, TestTable)
	if back+withheld != rows || withheld > purged+10 || pages < 2 || len(Must(e.Integrity.Doubtful(deleted))) != purged {
		t.Errorf("%d rows are back, and %d withheld in %d pages", back, withheld, pages)
	}
	for _, m := range deleted {
		spec := Partition(TestTable, string(m.Key))
		if spec.Remains = true; len(Values(ReadAll(t, e, spec))) > 0 {
			t.Errorf("the purged row %s is back", m.Key)
		}
	}
	RegainFrom(t, e, nil)
	if ms, _, err := e.Integrity.Withheld(TestTable, Everything, ""); len(ms) > 0 || err != nil {
		t.Errorf("%d rows stay withheld: %v", len(ms), err)
	}
	Check(t, e.Close())
}

func TestATruncatedFileStillShowsWhichRowsWerePurged(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs, Healing, Uncompacted)
	writeRandom(t, e, TestTable, 0, 300, 200)
	Spoil(t, fs, flushedFile(t, e), func(b []byte) []byte { return b[:len(b)*3/4] })
	Check(t, e.Integrity.CutOutDamage(t.Context(), Scrubbed(t, e)))
	Must(e.Integrity.Salvage(t.Context(), afterPurge{IntoStore{Engine: e}}))
	for i := range 600 {
		m := Insert(TestTable, fmt.Sprint(i), "c", 1, "")
		if doubtful := len(Must(e.Integrity.Doubtful([]row.Mutation{m}))) > 0; m.Token < 0 && doubtful != (i < 300) {
			t.Errorf("row %d, before the damage: doubtful is %t", i, doubtful)
		}
	}
	Check(t, e.Close())
}

func TestDamageOutsideTheBlocksOfRowsCostsNoRow(t *testing.T) {
	for _, deletes := range []bool{false, true} {
		sound := disk.Crashable()
		e := OpenTest(t, sound, Healing, Uncompacted)
		writeRandom(t, e, TestTable, 0, 100, 200)
		compactAll(t, e)
		if deletes {
			Check(t, e.DeleteRange(TestTable, vnodes.Range{Start: 0, End: vnodes.MaxToken / 2}))
		}
		writeRandom(t, e, TestTable, 100, 300, 200)
		writeRandom(t, e, TestTable, 300, 301, 5*usualBlockBytes)
		path, rows := flushedFile(t, e), remainingRows(t, e, TestTable)
		r := Must(e.Integrity.OpenFile(t.Context(), new(sched.Task), path))
		layout := Must(r.Layout())
		Check(t, errors.Join(r.Close(), e.Close()))
		middle := func(h block.Handle) uint64 { return h.Offset + h.Length/2 }
		for name, c := range map[string]struct {
			how  func([]byte) []byte
			most int
		}{
			"index":             {how: flipAt(middle(layout.Index[0]))},
			"filter":            {how: flipAt(middle(layout.Filter[0].Handle))},
			"properties":        {how: flipAt(middle(layout.Properties))},
			"metaindex":         {how: flipAt(middle(layout.MetaIndex))},
			"footer":            {how: func(b []byte) []byte { return b[:len(b)-9] }},
			"block":             {flipAt(middle(layout.Data[0].Handle)), core.BlockBytes / 200},
			"block, and footer": {flipAt(middle(layout.Data[0].Handle), layout.Footer.Offset+1), core.BlockBytes / 200},
		} {
			fs := Must(disk.Cut{}.Clone(sound))
			Spoil(t, fs, path, c.how)
			e = OpenTest(t, fs, Healing, Uncompacted)
			Check(t, e.Integrity.CutOutDamage(t.Context(), Scrubbed(t, e)))
			Must(e.Integrity.Salvage(t.Context(), IntoStore{Engine: e}))
			missing, lost := Must(e.Integrity.Missing()), rows-remainingRows(t, e, TestTable)
			if lost < min(1, c.most) || lost > c.most || len(missing) != min(1, c.most) {
				t.Errorf("%s, range deletion %t: %d rows are lost; missing: %v", name, deletes, lost, missing)
			}
			RegainFrom(t, e, nil)
			Check(t, e.Close())
		}
	}
}

// usualBlockBytes is what the search for a block reads first.
const usualBlockBytes = 16 << 10

func TestTheFooterOfABlobFileCostsNoRow(t *testing.T) {
	fs, damage := DamagedUnderUpdates(t, func(b []byte) []byte { return b[:len(b)-50] })
	damage()
	e := OpenSeparated(t, fs, Healing, Uncompacted)
	found := Scrubbed(t, e)
	Check(t, e.Integrity.CutOutDamage(t.Context(), found))
	RegainFrom(t, e, nil)
	if large, later := CountCells(t, e); large != 600 || later != 600 || len(found[0].Missing) > 0 {
		t.Errorf("%d large cells and %d later ones are left; missing: %v", large, later, found[0].Missing)
	}
	Check(t, e.Close())
}

// untilFull salvages some bytes.
type untilFull struct {
	IntoStore
	room int
}

func (s *untilFull) Restore(ms []row.Mutation) error {
	for i := range ms {
		if s.room -= ms[i].Size(); s.room < 0 {
			return storeapi.ErrDiskFull
		}
	}
	return s.IntoStore.Restore(ms)
}

func TestSalvageOfSeriesResumesAfterARelease(t *testing.T) {
	e, all := twoWindows(t, disk.Crashable()), storeapi.ReadSpec{Storage: SeriesTable, Range: Everything}
	e.Integrity.SalvageIn("snapshots")
	e.Integrity.ReleaseAfter(1)
	want := ReadAll(t, e, all)
	Check(t, e.Integrity.CutOutDamage(t.Context(), []integrity.Damage{{Spans: []lostspan.Span{lostspan.WholeTable(SeriesTable)}}}))
	if _, err := e.Integrity.Salvage(t.Context(), &inHalves{IntoStore: IntoStore{Engine: e}}); !errors.Is(err, storeapi.ErrDiskFull) {
		t.Fatal(err)
	}
	RegainFrom(t, e, nil)
	if got := ReadAll(t, e, all); !slices.Equal(Values(got), Values(want)) {
		t.Errorf("%d rows, want %d", len(got), len(want))
	}
	Check(t, e.Close())
}

func TestSalvageNeedsNoSystemEntriesOfItsCheckpoint(t *testing.T) {
	for id, open := range map[row.StorageID]func(*testing.T, disk.FS) *storage.Engine{TestTable: Layered, SeriesTable: twoWindows} {
		fs, all := disk.Crashable(), storeapi.ReadSpec{Storage: id, Range: Everything}
		e := open(t, fs)
		e.Integrity.SalvageIn("snapshots")
		want := ReadAll(t, e, all)
		Check(t, e.Integrity.CutOutDamage(t.Context(), []integrity.Damage{{Spans: []lostspan.Span{lostspan.WholeTable(id)}}}))
		kept := Must(storage.OpenToScrub(core.Options{FS: fs, Dir: "snapshots/" + integrity.SalvagePrefix + "1"}))
		files := Must(kept.SSTables())
		Check(t, kept.Close())
		for _, f := range files {
			if keys.TableOf(f.Smallest.UserKey) == 0 {
				Spoil(t, fs, kept.PathOf(&f), flipAt(20))
			}
		}
		RegainFrom(t, e, nil)
		if got := ReadAll(t, e, all); !slices.Equal(Values(got), Values(want)) {
			t.Errorf("table %d: %d rows, want %d", id, len(got), len(want))
		}
		Check(t, e.Close())
	}
}

// inHalves salvages only the negative tokens.
type inHalves struct{ IntoStore }

func (inHalves) Wanted(lostspan.Span) []vnodes.Range {
	return []vnodes.Range{{Start: vnodes.MinToken, End: 0}, {Start: 0, End: vnodes.MaxToken}}
}

func (s inHalves) Restore(ms []row.Mutation) error {
	if len(ms) > 0 && ms[0].Token > 0 {
		return storeapi.ErrDiskFull
	}
	return s.IntoStore.Restore(ms)
}

func TestSalvageFreesItsCheckpointAsItGoes(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const rows = 300
	total := 3 * integrity.ReleaseBytes
	fs := disk.Crashable()
	e := OpenTest(t, fs, Healing, Uncompacted, func(o *core.Options) { o.Shrink = 2 })
	writeRandom(t, e, TestTable, 0, rows, total/rows)
	compactAll(t, e)
	writeRandom(t, e, TestTable, rows, rows+30, 100)
	Check(t, disk.FlipBit(fs, flushedFile(t, e), 0.1))
	Check(t, e.Integrity.CutOutDamage(t.Context(), Scrubbed(t, e)))
	kept := func() (size int64) {
		for _, name := range Must(fs.List("snapshots/" + integrity.SalvagePrefix + "1")) {
			if storefile.IsData(name) {
				size += Must(fs.Stat("snapshots/" + integrity.SalvagePrefix + "1/" + name)).Size()
			}
		}
		return size
	}
	before := kept()
	_, err := e.Integrity.Salvage(t.Context(), &untilFull{IntoStore{Engine: e}, total * 3 / 4})
	if !errors.Is(err, storeapi.ErrDiskFull) || kept() > before-int64(integrity.ReleaseBytes) {
		t.Errorf("%d of %d bytes are kept: %v", kept(), before, err)
	}
	crashed := Must(disk.Cut{}.Clone(fs))
	Check(t, e.Close())
	e = OpenTest(t, crashed, Healing)
	Must(e.Integrity.Salvage(t.Context(), IntoStore{Engine: e}))
	if n, missing := remainingRows(t, e, TestTable), Must(e.Integrity.Missing()); n != rows || len(missing) != 1 {
		t.Errorf("%d rows of %d; missing: %v", n, rows, missing)
	}
	Check(t, e.Close())
}

// measuredSalvage notes the size of a file while rows are restored.
type measuredSalvage struct {
	IntoStore
	path string
	size int64
}

func (s *measuredSalvage) Restore(ms []row.Mutation) error {
	s.size = Must(s.FS.Stat(s.path)).Size()
	return s.IntoStore.Restore(ms)
}

func TestSalvageCopiesOnlyTheCutOfADamagedFile(t *testing.T) {
	const rows = 2000
	fs := disk.Crashable()
	e := OpenTest(t, fs, Healing, Uncompacted)
	defer func() { Check(t, e.Close()) }()
	var ms []row.Mutation
	for i := range rows {
		ms = append(ms, Insert(TestTable, fmt.Sprint(i), "c", 1, fmt.Sprint(rand.New(rand.NewPCG(uint64(i), 0)).Perm(20))))
		ms[i].Token = vnodes.Token(i / 10)
	}
	Check(t, e.ApplyParts(ms))
	path := flushedFile(t, e)
	whole := Must(fs.Stat(path)).Size()
	Check(t, disk.FlipBit(fs, path, 0.3))
	Check(t, e.Integrity.CutOutDamage(t.Context(), Scrubbed(t, e)))
	dir := e.Integrity.CheckpointOf(Must(e.Integrity.Cuts())[0])
	to := &measuredSalvage{IntoStore: IntoStore{Engine: e}, path: fs.PathJoin(dir, fs.PathBase(path))}
	if Must(e.Integrity.Salvage(t.Context(), to)); to.size == 0 || to.size > whole/4 {
		t.Errorf("%d of %d bytes were copied", to.size, whole)
	}
}

package storage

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
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// afterPurge salvages into a store whose purge horizon is above all rows.
type afterPurge struct{ intoStore }

func (afterPurge) MayBePurged(row.StorageID, vnodes.Token) int64 { return 100 }

func writeRandom(t *testing.T, e *Engine, id row.StorageID, first, end, size int) {
	random, value := rand.NewChaCha8([32]byte{byte(id), byte(first)}), make([]byte, size)
	var ms []row.Mutation
	for i := first; i < end; i++ {
		must(random.Read(value))
		ms = append(ms, insert(id, fmt.Sprint(i), "c", 1, string(value)))
	}
	check(t, e.ApplyParts(ms))
}

func compactAll(t *testing.T, e *Engine) {
	check(t, errors.Join(e.db.Flush(), e.db.Compact(t.Context(), []byte{0}, []byte{1}, false)))
}

// flushedFile flushes, and returns the new SSTable of rows.
func flushedFile(t *testing.T, e *Engine) string {
	check(t, e.db.Flush())
	return e.pathOf(new(slices.MaxFunc(must(e.files()), func(a, b pebble.SSTableInfo) int { return int(a.FileNum) - int(b.FileNum) })))
}

func remainingRows(t *testing.T, e *Engine, id row.StorageID) int {
	return len(values(readAll(t, e, storeapi.ReadSpec{Storage: id, Range: everything, Remains: true})))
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
	open := func(fs disk.FS) *Engine {
		e := must(Open(Options{FS: fs, Dir: "data", Heal: true, SalvageDir: "snapshots", scrubbing: true}))
		check(t, e.SetTables(map[row.StorageID]TableKind{a: OnDisk, between: OnDisk, c: OnDisk}, c))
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
			check(t, disk.FlipBit(fs, flushedFile(t, e), 0.49))
			crashed, steps := fs, 0
			disarm := must(fault.Enable(cutStep.Name(), func() error {
				if steps++; steps == crashAt {
					crashed = must(disk.Cut{}.Clone(fs))
				}
				return nil
			}))
			damage := scrubbed(t, e)
			err := e.Integrity.CutOutDamage(t.Context(), damage)
			disarm()
			if check(t, errors.Join(err, e.Close())); len(damage[0].Missing) != 2 {
				t.Fatalf("missing: %v", damage[0].Missing)
			}
			e = open(crashed)
			check(t, e.Integrity.CutOutDamage(t.Context(), scrubbed(t, e)))
			if crashAt == 0 && direct.Enabled() && e.Loss().concerns(between) {
				t.Errorf("lost: %v", e.Loss().Spans)
			}
			regainFrom(t, e, nil)
			lost := 2*(200+recent) - remainingRows(t, e, a) - remainingRows(t, e, c)
			if lost == 0 || lost > min(2*recent, blockBytes/200) || remainingRows(t, e, between) != 200 {
				t.Errorf("%d recent rows, crash at step %d: %d are lost", recent, crashAt, lost)
			}
			check(t, e.Close())
		}
	}
}

func TestOnlyDoubtfulRowsAreWithheld(t *testing.T) {
	const rows, purged = 300, 100
	fs := disk.Crashable()
	e := openTest(t, fs, healing, uncompacted)
	writeRandom(t, e, testTable, 0, rows, 2*storeapi.DefaultByteLimit/purged)
	compactAll(t, e)
	var deleted []row.Mutation
	for i := range purged { // as a sweep does
		m := insert(testTable, fmt.Sprint(i), "c", 1, "")
		check(t, e.db.Delete(append(keys.AppendPrefix(nil, testTable, m.Token, m.Key), keys.MarkerRow, 'c'), nil))
		deleted = append(deleted, m)
	}
	check(t, disk.FlipBit(fs, flushedFile(t, e), 0.1))
	check(t, e.Integrity.CutOutDamage(t.Context(), scrubbed(t, e)))
	for range 2 {
		check(t, e.Close())
		e = openTest(t, fs, healing)
		must(e.Integrity.Salvage(t.Context(), afterPurge{intoStore{e}}))
	}
	if _, err := e.Sweep(t.Context(), testTable, row.Purge{Horizon: 100}, 100, 100, nil); !errors.Is(err, storeapi.ErrLost) {
		t.Errorf("a sweep beside withheld rows: %v", err)
	}
	withheld, pages := 0, 0
	for from := ""; pages == 0 || from != ""; pages++ {
		ms, next, err := e.Integrity.Withheld(testTable, everything, from)
		check(t, err)
		withheld, from = withheld+len(ms), next
	}
	back := remainingRows(t, e, testTable)
	if back+withheld != rows || withheld > purged+10 || pages < 2 || len(must(e.Integrity.Doubtful(deleted))) != purged {
		t.Errorf("%d rows are back, and %d withheld in %d pages", back, withheld, pages)
	}
	for _, m := range deleted {
		spec := partition(testTable, string(m.Key))
		if spec.Remains = true; len(values(readAll(t, e, spec))) > 0 {
			t.Errorf("the purged row %s is back", m.Key)
		}
	}
	regainFrom(t, e, nil)
	if ms, _, err := e.Integrity.Withheld(testTable, everything, ""); len(ms) > 0 || err != nil {
		t.Errorf("%d rows stay withheld: %v", len(ms), err)
	}
	check(t, e.Close())
}

func TestATruncatedFileStillShowsWhichRowsWerePurged(t *testing.T) {
	fs := disk.Crashable()
	e := openTest(t, fs, healing, uncompacted)
	writeRandom(t, e, testTable, 0, 300, 200)
	spoil(t, fs, flushedFile(t, e), func(b []byte) []byte { return b[:len(b)*3/4] })
	check(t, e.Integrity.CutOutDamage(t.Context(), scrubbed(t, e)))
	must(e.Integrity.Salvage(t.Context(), afterPurge{intoStore{e}}))
	for i := range 600 {
		m := insert(testTable, fmt.Sprint(i), "c", 1, "")
		if doubtful := len(must(e.Integrity.Doubtful([]row.Mutation{m}))) > 0; m.Token < 0 && doubtful != (i < 300) {
			t.Errorf("row %d, before the damage: doubtful is %t", i, doubtful)
		}
	}
	check(t, e.Close())
}

func TestDamageOutsideTheBlocksOfRowsCostsNoRow(t *testing.T) {
	for _, deletes := range []bool{false, true} {
		sound := disk.Crashable()
		e := openTest(t, sound, healing, uncompacted)
		writeRandom(t, e, testTable, 0, 100, 200)
		compactAll(t, e)
		if deletes {
			check(t, e.DeleteRange(testTable, vnodes.Range{Start: 0, End: vnodes.MaxToken / 2}))
		}
		writeRandom(t, e, testTable, 100, 300, 200)
		writeRandom(t, e, testTable, 300, 301, 5*usualBlockBytes)
		path, rows := flushedFile(t, e), remainingRows(t, e, testTable)
		r := must(e.Integrity.openFile(t.Context(), new(sched.Task), path))
		layout := must(r.Layout())
		check(t, errors.Join(r.Close(), e.Close()))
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
			"block":             {flipAt(middle(layout.Data[0].Handle)), blockBytes / 200},
			"block, and footer": {flipAt(middle(layout.Data[0].Handle), layout.Footer.Offset+1), blockBytes / 200},
		} {
			fs := must(disk.Cut{}.Clone(sound))
			spoil(t, fs, path, c.how)
			e = openTest(t, fs, healing, uncompacted)
			check(t, e.Integrity.CutOutDamage(t.Context(), scrubbed(t, e)))
			must(e.Integrity.Salvage(t.Context(), intoStore{e}))
			missing, lost := must(e.Integrity.Missing()), rows-remainingRows(t, e, testTable)
			if lost < min(1, c.most) || lost > c.most || len(missing) != min(1, c.most) {
				t.Errorf("%s, range deletion %t: %d rows are lost; missing: %v", name, deletes, lost, missing)
			}
			regainFrom(t, e, nil)
			check(t, e.Close())
		}
	}
}

// usualBlockBytes is what the search for a block reads first.
const usualBlockBytes = 16 << 10

func TestTheFooterOfABlobFileCostsNoRow(t *testing.T) {
	fs, damage := damagedUnderUpdates(t, func(b []byte) []byte { return b[:len(b)-50] })
	damage()
	e := openSeparated(t, fs, healing, uncompacted)
	found := scrubbed(t, e)
	check(t, e.Integrity.CutOutDamage(t.Context(), found))
	regainFrom(t, e, nil)
	if large, later := countCells(t, e); large != 600 || later != 600 || len(found[0].Missing) > 0 {
		t.Errorf("%d large cells and %d later ones are left; missing: %v", large, later, found[0].Missing)
	}
	check(t, e.Close())
}

// untilFull salvages some bytes.
type untilFull struct {
	intoStore
	room int
}

func (s *untilFull) Restore(ms []row.Mutation) error {
	for i := range ms {
		if s.room -= ms[i].Size(); s.room < 0 {
			return storeapi.ErrDiskFull
		}
	}
	return s.intoStore.Restore(ms)
}

func TestSalvageOfSeriesResumesAfterARelease(t *testing.T) {
	e, all := twoWindows(t, disk.Crashable()), storeapi.ReadSpec{Storage: seriesTable, Range: everything}
	e.Integrity.salvageDir, e.Integrity.releaseBytes = "snapshots", 1
	want := readAll(t, e, all)
	check(t, e.Integrity.CutOutDamage(t.Context(), []Damage{{Spans: []Span{wholeTable(seriesTable)}}}))
	if _, err := e.Integrity.Salvage(t.Context(), &inHalves{intoStore: intoStore{e}}); !errors.Is(err, storeapi.ErrDiskFull) {
		t.Fatal(err)
	}
	regainFrom(t, e, nil)
	if got := readAll(t, e, all); !slices.Equal(values(got), values(want)) {
		t.Errorf("%d rows, want %d", len(got), len(want))
	}
	check(t, e.Close())
}

func TestSalvageNeedsNoSystemEntriesOfItsCheckpoint(t *testing.T) {
	for id, open := range map[row.StorageID]func(*testing.T, disk.FS) *Engine{testTable: layered, seriesTable: twoWindows} {
		fs, all := disk.Crashable(), storeapi.ReadSpec{Storage: id, Range: everything}
		e := open(t, fs)
		e.Integrity.salvageDir = "snapshots"
		want := readAll(t, e, all)
		check(t, e.Integrity.CutOutDamage(t.Context(), []Damage{{Spans: []Span{wholeTable(id)}}}))
		kept := must(OpenToScrub(Options{FS: fs, Dir: "snapshots/" + SalvagePrefix + "1"}))
		files := must(kept.files())
		check(t, kept.Close())
		for _, f := range files {
			if keys.TableOf(f.Smallest.UserKey) == 0 {
				spoil(t, fs, kept.pathOf(&f), flipAt(20))
			}
		}
		regainFrom(t, e, nil)
		if got := readAll(t, e, all); !slices.Equal(values(got), values(want)) {
			t.Errorf("table %d: %d rows, want %d", id, len(got), len(want))
		}
		check(t, e.Close())
	}
}

// inHalves salvages only the negative tokens.
type inHalves struct{ intoStore }

func (inHalves) Wanted(Span) []vnodes.Range {
	return []vnodes.Range{{Start: vnodes.MinToken, End: 0}, {Start: 0, End: vnodes.MaxToken}}
}

func (s inHalves) Restore(ms []row.Mutation) error {
	if len(ms) > 0 && ms[0].Token > 0 {
		return storeapi.ErrDiskFull
	}
	return s.intoStore.Restore(ms)
}

func TestSalvageFreesItsCheckpointAsItGoes(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const rows = 300
	total := 3 * releaseBytes
	fs := disk.Crashable()
	e := openTest(t, fs, healing, uncompacted, func(o *Options) { o.shrink = 2 })
	writeRandom(t, e, testTable, 0, rows, total/rows)
	compactAll(t, e)
	writeRandom(t, e, testTable, rows, rows+30, 100)
	check(t, disk.FlipBit(fs, flushedFile(t, e), 0.1))
	check(t, e.Integrity.CutOutDamage(t.Context(), scrubbed(t, e)))
	kept := func() (size int64) {
		for _, name := range must(fs.List("snapshots/" + SalvagePrefix + "1")) {
			if storefile.IsData(name) {
				size += must(fs.Stat("snapshots/" + SalvagePrefix + "1/" + name)).Size()
			}
		}
		return size
	}
	before := kept()
	_, err := e.Integrity.Salvage(t.Context(), &untilFull{intoStore{e}, total * 3 / 4})
	if !errors.Is(err, storeapi.ErrDiskFull) || kept() > before-int64(releaseBytes) {
		t.Errorf("%d of %d bytes are kept: %v", kept(), before, err)
	}
	crashed := must(disk.Cut{}.Clone(fs))
	check(t, e.Close())
	e = openTest(t, crashed, healing)
	must(e.Integrity.Salvage(t.Context(), intoStore{e}))
	if n, missing := remainingRows(t, e, testTable), must(e.Integrity.Missing()); n != rows || len(missing) != 1 {
		t.Errorf("%d rows of %d; missing: %v", n, rows, missing)
	}
	check(t, e.Close())
}

// measuredSalvage notes the size of a file while rows are restored.
type measuredSalvage struct {
	intoStore
	path string
	size int64
}

func (s *measuredSalvage) Restore(ms []row.Mutation) error {
	s.size = must(s.fs.Stat(s.path)).Size()
	return s.intoStore.Restore(ms)
}

func TestSalvageCopiesOnlyTheCutOfADamagedFile(t *testing.T) {
	const rows = 2000
	fs := disk.Crashable()
	e := openTest(t, fs, healing, uncompacted)
	defer func() { check(t, e.Close()) }()
	var ms []row.Mutation
	for i := range rows {
		ms = append(ms, insert(testTable, fmt.Sprint(i), "c", 1, fmt.Sprint(rand.New(rand.NewPCG(uint64(i), 0)).Perm(20))))
		ms[i].Token = vnodes.Token(i / 10)
	}
	check(t, e.ApplyParts(ms))
	path := flushedFile(t, e)
	whole := must(fs.Stat(path)).Size()
	check(t, disk.FlipBit(fs, path, 0.3))
	check(t, e.Integrity.CutOutDamage(t.Context(), scrubbed(t, e)))
	dir := e.Integrity.checkpointOf(must(e.Integrity.cuts())[0])
	to := &measuredSalvage{intoStore: intoStore{e}, path: fs.PathJoin(dir, fs.PathBase(path))}
	if must(e.Integrity.Salvage(t.Context(), to)); to.size == 0 || to.size > whole/4 {
		t.Errorf("%d of %d bytes were copied", to.size, whole)
	}
}

func TestCompactionsAreUrgentWhileACutWaits(t *testing.T) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	_, stop := e.suspects.untilStarved(t.Context())
	during := e.urgency(compactionJob)
	if stop(); during != sched.RecoveryUrgency || e.urgency(compactionJob) != 0 {
		t.Errorf("the urgency is %d during a cut, and %d after it", during, e.urgency(compactionJob))
	}
}

package storage

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func healing(o *Options) { o.Heal, o.SalvageDir = true, "snapshots" }

// uncompacted keeps the file that a test damages in use.
func uncompacted(o *Options) { o.scrubbing = true }

// intoStore salvages all rows.
type intoStore struct{ *Engine }

func (intoStore) Wanted(s Span) []vnodes.Range      { return []vnodes.Range{s.Range()} }
func (s intoStore) Restore(ms []row.Mutation) error { return s.ApplyParts(ms) }

func (intoStore) MayBePurged(row.StorageID, vnodes.Token) int64 { return row.NoDeletion }

func largestFile(e *Engine) string {
	f := slices.MaxFunc(must(e.files()), func(a, b pebble.SSTableInfo) int { return int(a.Size) - int(b.Size) })
	return e.pathOf(&f)
}

func cutOutSuspects(t *testing.T, e *Engine) {
	t.Helper()
	damage := must(e.Integrity.Examine(t.Context()))
	if len(damage) == 0 {
		t.Fatal("no damage was found")
	}
	check(t, e.Integrity.CutOutDamage(t.Context(), damage))
}

// regainFrom rebuilds the lost spans from a replica, which may be nil.
func regainFrom(t *testing.T, e, replica *Engine) {
	t.Helper()
	loss := must(e.Integrity.Salvage(t.Context(), intoStore{e}))
	for _, s := range loss.Spans {
		spec := storeapi.ReadSpec{Storage: s.Storage, Range: s.Range()}
		for more := replica != nil; more; more = spec.After != nil {
			ms, stop, err := row.PageMutations(s.Storage, must(replica.Read(t.Context(), &spec, nil)))
			check(t, errors.Join(err, e.ApplyParts(ms)))
			spec.After = stop
		}
		check(t, e.Integrity.Regained(loss, s))
	}
	must(e.Integrity.Salvage(t.Context(), intoStore{e}))
	if kept, damage := must(e.Integrity.allCuts()), scrubbed(t, e); len(kept)+len(damage)+len(must(e.Lost())) > 0 {
		t.Fatalf("after the rebuild: checkpoints %v, damage %v", kept, damage)
	}
}

// refusedReads compares reads of all shapes with those of a sound replica, and counts those that are refused.
func refusedReads(t *testing.T, e, replica *Engine, refusal error) (refused int) {
	t.Helper()
	for i := 0; i < 1200; i += 3 {
		spec := partition(testTable, fmt.Sprint(i))
		switch i % 5 {
		case 1:
			spec.Reverse = true
		case 2:
			spec.Slices = []storeapi.Slice{{Start: []byte("a"), End: []byte("d")}, {Start: []byte("x"), End: nil}}
		case 3:
			spec.Slices = []storeapi.Slice{{Start: []byte("c"), End: []byte("c\x00")}}
		case 4:
			after := &row.Position{Token: spec.Token, Key: spec.Key, Done: true}
			spec = storeapi.ReadSpec{Storage: testTable, Range: everything, After: after, RowLimit: 30, Slices: []storeapi.Slice{{Start: []byte("c"), End: nil}}}
		}
		got, err := e.Read(t.Context(), &spec, nil)
		if errors.Is(err, refusal) {
			refused++
		} else if err != nil || !slices.Equal(got, must(replica.Read(t.Context(), &spec, nil))) {
			t.Fatalf("read %d gives a wrong page of %d bytes: %v", i, len(got), err)
		}
	}
	return refused
}

func TestDamageHealsWhileTheEngineServes(t *testing.T) {
	replica := layered(t, disk.Crashable())
	defer func() { check(t, replica.Close()) }()
	for seed := range uint64(testscale.Count(2, 6, 400)) {
		fs, random := disk.Crashable(), rand.New(rand.NewPCG(seed, 0))
		check(t, layered(t, fs).Close())
		e := openTest(t, fs, healing, uncompacted)
		pin := e.NewPin(nil)
		check(t, disk.FlipBit(fs, largestFile(e), 0.9*random.Float64()))
		if refusedReads(t, e, replica, storeapi.ErrDamaged) == 0 {
			t.Fatalf("seed %d: no read met the damage", seed)
		}
		cutOutSuspects(t, e)
		if n := refusedReads(t, e, replica, storeapi.ErrLost); n == 0 || n > 200 {
			t.Fatalf("seed %d: %d of 400 reads are refused", seed, n)
		}
		regainFrom(t, e, replica)
		if n := refusedReads(t, e, replica, storeapi.ErrLost); n > 0 {
			t.Fatalf("seed %d: %d reads are still refused", seed, n)
		}
		if _, err := pin.Read(t.Context(), &storeapi.ReadSpec{Storage: testTable, Range: everything}, nil); !errors.Is(err, storeapi.ErrLost) {
			t.Errorf("seed %d: a pin from before the cut: %v", seed, err)
		}
		check(t, errors.Join(pin.Close(), e.Close()))
	}
}

// No replica is asked here, so whatever is there in the end was salvaged.
func TestACutLosesOnlyTheDamagedBlock(t *testing.T) {
	testscale.Require(t, testscale.CI)
	all := storeapi.ReadSpec{Storage: testTable, Range: everything}
	for crashAt := range 4 {
		fs := disk.Crashable()
		check(t, layered(t, fs).Close())
		e := openTest(t, fs, healing, uncompacted)
		var unflushed []row.Mutation
		for i := range 300 {
			unflushed = append(unflushed, insert(testTable, fmt.Sprint(i), "new", 9, "only here"))
		}
		apply(t, e, unflushed...)
		before := readAll(t, e, all)
		check(t, disk.FlipBit(fs, largestFile(e), 0.5))
		crashed, steps := fs, 0
		disarm := must(fault.Enable(cutStep.Name(), func() error {
			if steps++; steps == crashAt {
				crashed = must(disk.Cut{}.Clone(fs))
			}
			return nil
		}))
		check(t, e.Integrity.CutOutDamage(t.Context(), scrubbed(t, e)))
		disarm()
		if crashAt > 0 {
			check(t, e.Close())
			e = openTest(t, crashed, healing, uncompacted)
			check(t, e.Integrity.CutOutDamage(t.Context(), scrubbed(t, e)))
		}
		remains := all
		remains.Remains = true
		if _, err := e.Read(t.Context(), &remains, nil); !errors.Is(err, storeapi.ErrLost) {
			t.Errorf("crash at step %d: the remains before the salvage: %v", crashAt, err)
		}
		must(e.Integrity.Salvage(t.Context(), intoStore{e}))
		got := readAll(t, e, remains)
		missing := slices.DeleteFunc(before, func(r readRow) bool { return slices.Contains(got, r) })
		if len(values(missing)) > blockBytes/500 || strings.Contains(fmt.Sprint(missing), "only here") {
			t.Errorf("crash at step %d: %d rows are missing", crashAt, len(missing))
		}
		regainFrom(t, e, nil)
		check(t, e.Close())
	}
}

func TestRowsBetweenTwoDamagedBlocksAreSalvaged(t *testing.T) {
	fs, all := disk.Crashable(), storeapi.ReadSpec{Storage: testTable, Range: everything, ByteLimit: 1 << 30}
	e := openBlobs(t, fs, healing, uncompacted)
	const rows, keyBytes = 200, 2000
	random := rand.NewChaCha8([32]byte{})
	for i := range rows {
		key := make([]byte, keyBytes)
		must(random.Read(key))
		m := insert(testTable, "", "", 1, "small")
		if i%2 == 0 {
			m = blobRow(i)
		}
		m.Key, m.Token = key, vnodes.PartitionToken(key)
		apply(t, e, m)
	}
	check(t, errors.Join(e.Flush(t.Context()), e.db.Compact(t.Context(), []byte{0}, []byte{1}, false)))
	if len(allBlobs(must(e.files()))) == 0 {
		t.Fatal("no row is in a blob file")
	}
	check(t, errors.Join(disk.FlipBit(fs, largestFile(e), 0.1), disk.FlipBit(fs, largestFile(e), 0.8)))
	check(t, e.Integrity.CutOutDamage(t.Context(), scrubbed(t, e)))
	regainFrom(t, e, nil)
	if missing := rows - len(values(readAll(t, e, all))); missing == 0 || missing > 2*(blockBytes/keyBytes+1) {
		t.Errorf("%d of %d rows are missing", missing, rows)
	}
	check(t, e.Close())
}

func TestDamageIsCutOutBesideDamageThatStays(t *testing.T) {
	fs := disk.Crashable()
	e := layered(t, fs)
	largest := largestFile(e)
	for _, f := range must(e.files()) {
		check(t, disk.FlipBit(fs, e.pathOf(&f), 0.5))
	}
	damage := scrubbed(t, e)
	cut, stays, err := e.Integrity.Separable(damage, func(d Damage) bool { return d.HasSystem })
	if err != nil || len(cut) == 0 || slices.ContainsFunc(stays, func(d Damage) bool { return !d.HasSystem }) {
		t.Errorf("beside system entries: %d are cut, %d stay: %v", len(cut), len(stays), err)
	}
	if cut, _, err = e.Integrity.Separable(cut, func(d Damage) bool { return d.File == largest }); err != nil || len(cut) > 0 {
		t.Errorf("%d cuts would split a damaged file: %v", len(cut), err)
	}
	check(t, e.Close())
}

func TestPebbleDoesNotSearchALargeBlockForItsFlippedBit(t *testing.T) {
	needsDirect(t)
	fs, value := disk.Crashable(), make([]byte, 2*largeBlock)
	// The search for dropped tables would put the block into the cache, if it ran between the flush and the damage.
	e := openTest(t, fs, healing, uncompacted, func(o *Options) { o.Still = true })
	must(rand.NewChaCha8([32]byte{}).Read(value))
	name := storeapi.TableEntry(testTable, "accepted")
	check(t, errors.Join(e.PutSystem(storeapi.Pair{Key: name, Value: value}), e.Flush(t.Context())))
	check(t, disk.FlipBit(fs, largestFile(e), 0.5))
	_, read := e.GetSystem(name)
	for _, err := range []error{read, scrubbed(t, e)[0].Why} {
		if !strings.Contains(fmt.Sprint(err), "has a wrong checksum") {
			t.Error(err)
		}
	}
	check(t, e.Close())
}

func TestACutDoesNotWaitForCompactionsThatFailOnFurtherDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		e := layered(t, fs)
		for i := range 12 { // enough for a compaction of level 0
			apply(t, e, insert(testTable+1, "k", "c", int64(i+1), "v"))
			check(t, e.db.Flush())
		}
		check(t, disk.FlipBit(fs, largestFile(e), 0.5))
		damage := scrubbed(t, e)
		newest := slices.MaxFunc(must(e.files()), func(a, b pebble.SSTableInfo) int { return int(a.FileNum) - int(b.FileNum) })
		check(t, errors.Join(disk.FlipBit(fs, e.pathOf(&newest), 0.01), e.Close()))
		e = openTest(t, fs, healing)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := e.Integrity.CutOutDamage(ctx, damage); !errors.Is(err, errStarved) {
			t.Errorf("the cut ends with %v", err)
		}
		check(t, e.Close())
	})
}

func TestASeekDoesNotClearTheErrorOfADamagedBlock(t *testing.T) {
	fs := disk.Crashable()
	check(t, layered(t, fs).Close())
	e := openTest(t, fs, healing, uncompacted)
	check(t, disk.FlipBit(fs, largestFile(e), 0.5))
	apply(t, e, insert(testTable+1, "k", "c", 1, "v"))
	c := &pebbleCursor{it: must(e.db.NewIter(nil))}
	c.it.Last()
	last := slices.Clone(c.key())
	for more := c.it.First(); more; {
		more = c.next()
	}
	if !c.seekGE(last) {
		t.Errorf("the row behind the damaged file: %v", c.it.Error())
	}
	if err := c.close(); e.asDamage(err) == nil {
		t.Errorf("the walk ends with %v", err)
	}
	check(t, e.Close())
}

func TestASpanThatIsCutAgainIsNotRegained(t *testing.T) {
	e := openTest(t, disk.Crashable(), healing)
	damage := []Damage{{Spans: []Span{wholeTable(testTable)}}}
	check(t, e.Integrity.CutOutDamage(t.Context(), damage))
	loss := must(e.Integrity.Salvage(t.Context(), intoStore{e}))
	check(t, e.Integrity.CutOutDamage(t.Context(), damage))
	if err := e.Integrity.Regained(loss, loss.Spans[0]); !errors.Is(err, errCutAgain) {
		t.Error(err)
	}
	check(t, e.Close())
}

func TestADamagedIndexIsBuiltAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := openTest(t, disk.Crashable(), healing)
		x := storeapi.Index{
			ID: 10, Table: testTable, Term: func(dst, value []byte) []byte { return append(dst, value...) },
			Values: func(key, _ []byte, _ row.View, _ int64) [][]byte { return [][]byte{key} },
		}
		check(t, e.SetTables(map[row.StorageID]TableKind{testTable: OnDisk}, 10, x))
		apply(t, e, insert(testTable, "a", "c", 1, "v"), insert(testTable, "b", "c", 1, "v"))
		synctest.Wait()
		check(t, e.Integrity.CutOutDamage(t.Context(), []Damage{{Spans: []Span{wholeTable(x.ID)}}}))
		byIndex := storeapi.ReadSpec{Storage: testTable, Range: everything, Match: &storeapi.Match{Index: x.ID, Value: []byte("a")}}
		if _, err := e.Read(t.Context(), &byIndex, nil); !errors.Is(err, storeapi.ErrLost) {
			t.Errorf("a read by the index without its entries: %v", err)
		}
		check(t, e.Integrity.Regained(e.Loss(), wholeTable(x.ID)))
		synctest.Wait()
		if rows := readAll(t, e, byIndex); len(values(rows)) != 1 || !e.Indexes.Built(x.ID) {
			t.Errorf("%v; built: %t", rows, e.Indexes.Built(x.ID))
		}
		check(t, e.Close())
	})
}

func TestDamagedSeriesHealWhileTheEngineServes(t *testing.T) {
	testscale.Require(t, testscale.CI)
	replica, all := twoWindows(t, disk.Crashable()), storeapi.ReadSpec{Storage: seriesTable, Range: everything}
	defer func() { check(t, replica.Close()) }()
	for _, at := range []float64{0.2, 1} { // one window, and the file's footer
		fs := disk.Crashable()
		e := twoWindows(t, fs)
		e.Integrity.salvageDir = "snapshots"
		for i := range 100 {
			check(t, applySeries(e, points(50_000, 50_002, fmt.Sprint(i))))
		}
		check(t, e.series.Pack(t.Context(), e.series.All()[seriesTable], false))
		want := readAll(t, e, all)
		check(t, disk.FlipBit(fs, largestFile(e), at))
		check(t, e.Integrity.CutOutDamage(t.Context(), scrubbed(t, e)))
		if _, err := e.OpenSeries(t.Context(), &storeapi.SeriesSpec{Storage: seriesTable, Range: everything}); !errors.Is(err, storeapi.ErrLost) {
			t.Fatalf("a scan of the lost series: %v", err)
		}
		regainFrom(t, e, replica)
		if got := readAll(t, e, all); !slices.Equal(values(got), values(want)) {
			t.Errorf("at %g: %d rows, want %d", at, len(got), len(want))
		}
		check(t, e.Close())
	}
}

func TestDamagedBlobFilesHealWhileTheEngineServes(t *testing.T) {
	replica := openBlobs(t, disk.Crashable())
	defer func() { check(t, replica.Close()) }()
	writeBlobs(t, replica, 20)
	for _, how := range blobDamages(rand.New(rand.NewPCG(1, 0))) {
		fs := disk.Crashable()
		e := openBlobs(t, fs, healing)
		writeBlobs(t, e, 20)
		spoil(t, fs, e.blobPath(allBlobs(must(e.files()))[0]), how)
		spec := storeapi.ReadSpec{Storage: blobRow(0).Storage, Range: everything, ByteLimit: 1 << 30}
		if _, err := e.Read(t.Context(), &spec, nil); !errors.Is(err, storeapi.ErrDamaged) {
			t.Fatal(err)
		}
		cutOutSuspects(t, e)
		regainFrom(t, e, replica)
		if !slices.Equal(readAll(t, e, spec), readAll(t, replica, spec)) {
			t.Error("the rows differ from the replica's")
		}
		check(t, e.Close())
	}
}

// badSector is a disk that can't read one place of the file with a given base name.
type badSector struct {
	vfs.FS
	name atomic.Value
}

func (fs *badSector) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return &badSectorFile{f, fs, name}, nil
}

type badSectorFile struct {
	vfs.File
	fs   *badSector
	name string
}

func (f *badSectorFile) ReadAt(p []byte, offset int64) (int, error) {
	if f.fs.name.Load() == f.name && offset <= 100_000 && 100_000 < offset+int64(len(p)) {
		return 0, syscall.EIO
	}
	return f.File.ReadAt(p, offset)
}

func TestAnUnreadableSectorIsDamage(t *testing.T) {
	fs, replica := &badSector{FS: disk.Crashable()}, layered(t, disk.Crashable())
	check(t, layered(t, fs).Close())
	e := openTest(t, fs, healing, uncompacted)
	fs.name.Store(largestFile(e))
	refusedReads(t, e, replica, storeapi.ErrDamaged)
	cutOutSuspects(t, e)
	regainFrom(t, e, replica)
	if n := refusedReads(t, e, replica, storeapi.ErrDamaged); n > 0 {
		t.Errorf("%d reads are still refused", n)
	}
	check(t, errors.Join(e.Close(), replica.Close()))
}

func TestAScrubVerifiesTheManifest(t *testing.T) {
	fs := disk.Crashable()
	e := layered(t, fs)
	number, _ := e.fs.witness.Manifest()
	check(t, disk.FlipBit(fs, fs.PathJoin(e.dir, storefile.ManifestName(number)), 0.5))
	scrubbed(t, e)
	if damage := must(e.Integrity.Examine(t.Context())); len(damage) != 1 || !damage[0].System {
		t.Error(damage)
	}
	check(t, e.Close())
}

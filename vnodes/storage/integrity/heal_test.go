package integrity_test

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
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// refusedReads compares reads of all shapes with those of a sound replica, and counts those that are refused.
func refusedReads(t *testing.T, e, replica *storage.Engine, refusal error) (refused int) {
	t.Helper()
	for i := 0; i < 1200; i += 3 {
		spec := Partition(TestTable, fmt.Sprint(i))
		switch i % 5 {
		case 1:
			spec.Reverse = true
		case 2:
			spec.Slices = []storeapi.Slice{{Start: []byte("a"), End: []byte("d")}, {Start: []byte("x"), End: nil}}
		case 3:
			spec.Slices = []storeapi.Slice{{Start: []byte("c"), End: []byte("c\x00")}}
		case 4:
			after := &row.Position{Token: spec.Token, Key: spec.Key, Done: true}
			spec = storeapi.ReadSpec{Storage: TestTable, Range: Everything, After: after, RowLimit: 30, Slices: []storeapi.Slice{{Start: []byte("c"), End: nil}}}
		}
		got, err := e.Read(t.Context(), &spec, nil)
		if errors.Is(err, refusal) {
			refused++
		} else if err != nil || !slices.Equal(got, Must(replica.Read(t.Context(), &spec, nil))) {
			t.Fatalf("read %d gives a wrong page of %d bytes: %v", i, len(got), err)
		}
	}
	return refused
}

func TestDamageHealsWhileTheEngineServes(t *testing.T) {
	replica := Layered(t, disk.Crashable())
	defer func() { Check(t, replica.Close()) }()
	for seed := range uint64(testscale.Count(2, 6, 400)) {
		fs, random := disk.Crashable(), rand.New(rand.NewPCG(seed, 0))
		Check(t, Layered(t, fs).Close())
		e := OpenTest(t, fs, Healing, Uncompacted)
		pin := e.NewPin(nil)
		Check(t, disk.FlipBit(fs, LargestFile(e), 0.9*random.Float64()))
		if refusedReads(t, e, replica, storeapi.ErrDamaged) == 0 {
			t.Fatalf("seed %d: no read met the damage", seed)
		}
		CutOutSuspects(t, e)
		if n := refusedReads(t, e, replica, storeapi.ErrLost); n == 0 || n > 200 {
			t.Fatalf("seed %d: %d of 400 reads are refused", seed, n)
		}
		RegainFrom(t, e, replica)
		if n := refusedReads(t, e, replica, storeapi.ErrLost); n > 0 {
			t.Fatalf("seed %d: %d reads are still refused", seed, n)
		}
		if _, err := pin.Read(t.Context(), &storeapi.ReadSpec{Storage: TestTable, Range: Everything}, nil); !errors.Is(err, storeapi.ErrLost) {
			t.Errorf("seed %d: a pin from before the cut: %v", seed, err)
		}
		Check(t, errors.Join(pin.Close(), e.Close()))
	}
}

// No replica is asked here, so whatever is there in the end was salvaged.
func TestACutLosesOnlyTheDamagedBlock(t *testing.T) {
	testscale.Require(t, testscale.CI)
	all := storeapi.ReadSpec{Storage: TestTable, Range: Everything}
	for crashAt := range 4 {
		fs := disk.Crashable()
		Check(t, Layered(t, fs).Close())
		e := OpenTest(t, fs, Healing, Uncompacted)
		var unflushed []row.Mutation
		for i := range 300 {
			unflushed = append(unflushed, Insert(TestTable, fmt.Sprint(i), "new", 9, "only here"))
		}
		Apply(t, e, unflushed...)
		before := ReadAll(t, e, all)
		Check(t, disk.FlipBit(fs, LargestFile(e), 0.5))
		crashed, steps := fs, 0
		disarm := Must(fault.Enable(integrity.CutStep.Name(), func() error {
			if steps++; steps == crashAt {
				crashed = Must(disk.Cut{}.Clone(fs))
			}
			return nil
		}))
		Check(t, e.Integrity.CutOutDamage(t.Context(), Scrubbed(t, e)))
		disarm()
		if crashAt > 0 {
			Check(t, e.Close())
			e = OpenTest(t, crashed, Healing, Uncompacted)
			Check(t, e.Integrity.CutOutDamage(t.Context(), Scrubbed(t, e)))
		}
		remains := all
		remains.Remains = true
		if _, err := e.Read(t.Context(), &remains, nil); !errors.Is(err, storeapi.ErrLost) {
			t.Errorf("crash at step %d: the remains before the salvage: %v", crashAt, err)
		}
		Must(e.Integrity.Salvage(t.Context(), IntoStore{Engine: e}))
		got := ReadAll(t, e, remains)
		missing := slices.DeleteFunc(before, func(r ReadRow) bool { return slices.Contains(got, r) })
		if len(Values(missing)) > core.BlockBytes/500 || strings.Contains(fmt.Sprint(missing), "only here") {
			t.Errorf("crash at step %d: %d rows are missing", crashAt, len(missing))
		}
		RegainFrom(t, e, nil)
		Check(t, e.Close())
	}
}

func TestRowsBetweenTwoDamagedBlocksAreSalvaged(t *testing.T) {
	fs, all := disk.Crashable(), storeapi.ReadSpec{Storage: TestTable, Range: Everything, ByteLimit: 1 << 30}
	e := OpenBlobs(t, fs, Healing, Uncompacted)
	const rows, keyBytes = 200, 2000
	random := rand.NewChaCha8([32]byte{})
	for i := range rows {
		key := make([]byte, keyBytes)
		Must(random.Read(key))
		m := Insert(TestTable, "", "", 1, "small")
		if i%2 == 0 {
			m = BlobRow(i)
		}
		m.Key, m.Token = key, vnodes.PartitionToken(key)
		Apply(t, e, m)
	}
	Check(t, errors.Join(e.Flush(t.Context()), e.DB.Compact(t.Context(), []byte{0}, []byte{1}, false)))
	if len(storefile.AllBlobs(Must(e.SSTables()))) == 0 {
		t.Fatal("no row is in a blob file")
	}
	Check(t, errors.Join(disk.FlipBit(fs, LargestFile(e), 0.1), disk.FlipBit(fs, LargestFile(e), 0.8)))
	Check(t, e.Integrity.CutOutDamage(t.Context(), Scrubbed(t, e)))
	RegainFrom(t, e, nil)
	if missing := rows - len(Values(ReadAll(t, e, all))); missing == 0 || missing > 2*(core.BlockBytes/keyBytes+1) {
		t.Errorf("%d of %d rows are missing", missing, rows)
	}
	Check(t, e.Close())
}

func TestDamageIsCutOutBesideDamageThatStays(t *testing.T) {
	fs := disk.Crashable()
	e := Layered(t, fs)
	largest := LargestFile(e)
	for _, f := range Must(e.SSTables()) {
		Check(t, disk.FlipBit(fs, e.PathOf(&f), 0.5))
	}
	damage := Scrubbed(t, e)
	cut, stays, err := e.Integrity.Separable(damage, func(d integrity.Damage) bool { return d.HasSystem })
	if err != nil || len(cut) == 0 || slices.ContainsFunc(stays, func(d integrity.Damage) bool { return !d.HasSystem }) {
		t.Errorf("beside system entries: %d are cut, %d stay: %v", len(cut), len(stays), err)
	}
	if cut, _, err = e.Integrity.Separable(cut, func(d integrity.Damage) bool { return d.File == largest }); err != nil || len(cut) > 0 {
		t.Errorf("%d cuts would split a damaged file: %v", len(cut), err)
	}
	Check(t, e.Close())
}

func TestPebbleDoesNotSearchALargeBlockForItsFlippedBit(t *testing.T) {
	NeedsDirect(t)
	fs, value := disk.Crashable(), make([]byte, 2*storefile.LargeBlock)
	// The search for dropped tables would put the block into the cache, if it ran between the flush and the damage.
	e := OpenTest(t, fs, Healing, Uncompacted, func(o *core.Options) { o.Still = true })
	Must(rand.NewChaCha8([32]byte{}).Read(value))
	name := storeapi.TableEntry(TestTable, "accepted")
	Check(t, errors.Join(e.PutSystem(storeapi.Pair{Key: name, Value: value}), e.Flush(t.Context())))
	Check(t, disk.FlipBit(fs, LargestFile(e), 0.5))
	_, read := e.GetSystem(name)
	for _, err := range []error{read, Scrubbed(t, e)[0].Why} {
		if !strings.Contains(fmt.Sprint(err), "has a wrong checksum") {
			t.Error(err)
		}
	}
	Check(t, e.Close())
}

func TestACutDoesNotWaitForCompactionsThatFailOnFurtherDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		e := Layered(t, fs)
		for i := range 12 { // enough for a compaction of level 0
			Apply(t, e, Insert(TestTable+1, "k", "c", int64(i+1), "v"))
			Check(t, e.DB.Flush())
		}
		Check(t, disk.FlipBit(fs, LargestFile(e), 0.5))
		damage := Scrubbed(t, e)
		newest := slices.MaxFunc(Must(e.SSTables()), func(a, b pebble.SSTableInfo) int { return int(a.FileNum) - int(b.FileNum) })
		Check(t, errors.Join(disk.FlipBit(fs, e.PathOf(&newest), 0.01), e.Close()))
		e = OpenTest(t, fs, Healing)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := e.Integrity.CutOutDamage(ctx, damage); !errors.Is(err, core.ErrStarved) {
			t.Errorf("the cut ends with %v", err)
		}
		Check(t, e.Close())
	})
}

func TestASpanThatIsCutAgainIsNotRegained(t *testing.T) {
	e := OpenTest(t, disk.Crashable(), Healing)
	damage := []integrity.Damage{{Spans: []lostspan.Span{lostspan.WholeTable(TestTable)}}}
	Check(t, e.Integrity.CutOutDamage(t.Context(), damage))
	loss := Must(e.Integrity.Salvage(t.Context(), IntoStore{Engine: e}))
	Check(t, e.Integrity.CutOutDamage(t.Context(), damage))
	if err := e.Integrity.Regained(loss, loss.Spans[0]); !errors.Is(err, integrity.ErrCutAgain) {
		t.Error(err)
	}
	Check(t, e.Close())
}

func TestADamagedIndexIsBuiltAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := OpenTest(t, disk.Crashable(), Healing)
		x := storeapi.Index{
			ID: 10, Table: TestTable, Term: func(dst, value []byte) []byte { return append(dst, value...) },
			Values: func(key, _ []byte, _ row.View, _ int64) [][]byte { return [][]byte{key} },
		}
		Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.OnDisk}, 10, x))
		Apply(t, e, Insert(TestTable, "a", "c", 1, "v"), Insert(TestTable, "b", "c", 1, "v"))
		synctest.Wait()
		Check(t, e.Integrity.CutOutDamage(t.Context(), []integrity.Damage{{Spans: []lostspan.Span{lostspan.WholeTable(x.ID)}}}))
		byIndex := storeapi.ReadSpec{Storage: TestTable, Range: Everything, Match: &storeapi.Match{Index: x.ID, Value: []byte("a")}}
		if _, err := e.Read(t.Context(), &byIndex, nil); !errors.Is(err, storeapi.ErrLost) {
			t.Errorf("a read by the index without its entries: %v", err)
		}
		Check(t, e.Integrity.Regained(e.Loss(), lostspan.WholeTable(x.ID)))
		synctest.Wait()
		if rows := ReadAll(t, e, byIndex); len(Values(rows)) != 1 || !e.Indexes.Built(x.ID) {
			t.Errorf("%v; built: %t", rows, e.Indexes.Built(x.ID))
		}
		Check(t, e.Close())
	})
}

func TestDamagedSeriesHealWhileTheEngineServes(t *testing.T) {
	testscale.Require(t, testscale.CI)
	replica, all := twoWindows(t, disk.Crashable()), storeapi.ReadSpec{Storage: SeriesTable, Range: Everything}
	defer func() { Check(t, replica.Close()) }()
	for _, at := range []float64{0.2, 1} { // one window, and the file's footer
		fs := disk.Crashable()
		e := twoWindows(t, fs)
		e.Integrity.SalvageIn("snapshots")
		for i := range 100 {
			Check(t, ApplySeries(e, Points(50_000, 50_002, fmt.Sprint(i))))
		}
		Check(t, e.Series.Pack(t.Context(), e.Series.All()[SeriesTable], false))
		want := ReadAll(t, e, all)
		Check(t, disk.FlipBit(fs, LargestFile(e), at))
		Check(t, e.Integrity.CutOutDamage(t.Context(), Scrubbed(t, e)))
		if _, err := e.OpenSeries(t.Context(), &storeapi.SeriesSpec{Storage: SeriesTable, Range: Everything}); !errors.Is(err, storeapi.ErrLost) {
			t.Fatalf("a scan of the lost series: %v", err)
		}
		RegainFrom(t, e, replica)
		if got := ReadAll(t, e, all); !slices.Equal(Values(got), Values(want)) {
			t.Errorf("at %g: %d rows, want %d", at, len(got), len(want))
		}
		Check(t, e.Close())
	}
}

func TestDamagedBlobFilesHealWhileTheEngineServes(t *testing.T) {
	replica := OpenBlobs(t, disk.Crashable())
	defer func() { Check(t, replica.Close()) }()
	WriteBlobs(t, replica, 20)
	for _, how := range BlobDamages(rand.New(rand.NewPCG(1, 0))) {
		fs := disk.Crashable()
		e := OpenBlobs(t, fs, Healing)
		WriteBlobs(t, e, 20)
		Spoil(t, fs, e.BlobPath(storefile.AllBlobs(Must(e.SSTables()))[0]), how)
		spec := storeapi.ReadSpec{Storage: BlobRow(0).Storage, Range: Everything, ByteLimit: 1 << 30}
		if _, err := e.Read(t.Context(), &spec, nil); !errors.Is(err, storeapi.ErrDamaged) {
			t.Fatal(err)
		}
		CutOutSuspects(t, e)
		RegainFrom(t, e, replica)
		if !slices.Equal(ReadAll(t, e, spec), ReadAll(t, replica, spec)) {
			t.Error("the rows differ from the replica's")
		}
		Check(t, e.Close())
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
	fs, replica := &badSector{FS: disk.Crashable()}, Layered(t, disk.Crashable())
	Check(t, Layered(t, fs).Close())
	e := OpenTest(t, fs, Healing, Uncompacted)
	fs.name.Store(LargestFile(e))
	refusedReads(t, e, replica, storeapi.ErrDamaged)
	CutOutSuspects(t, e)
	RegainFrom(t, e, replica)
	if n := refusedReads(t, e, replica, storeapi.ErrDamaged); n > 0 {
		t.Errorf("%d reads are still refused", n)
	}
	Check(t, errors.Join(e.Close(), replica.Close()))
}

func TestAScrubVerifiesTheManifest(t *testing.T) {
	fs := disk.Crashable()
	e := Layered(t, fs)
	number, _ := e.FS.Witness.Manifest()
	Check(t, disk.FlipBit(fs, fs.PathJoin(e.Dir, storefile.ManifestName(number)), 0.5))
	Scrubbed(t, e)
	if damage := Must(e.Integrity.Examine(t.Context())); len(damage) != 1 || !damage[0].System {
		t.Error(damage)
	}
	Check(t, e.Close())
}

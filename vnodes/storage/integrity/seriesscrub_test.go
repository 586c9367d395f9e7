package integrity_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// twoWindows has settled points of many series in two windows.
func twoWindows(t *testing.T, fs disk.FS) *storage.Engine {
	e := OpenSeriesTest(t, fs, Gauges(), 0)
	for i := range 100 {
		Check(t, ApplySeries(e, Points(9850, 10_150, fmt.Sprint(i))))
	}
	Check(t, errors.Join(e.CompactTable(t.Context(), SeriesTable), e.Flush(t.Context())))
	return e
}

// repairSeries repairs a closed store. What stays has to be right, and what goes has to be known as lost.
func repairSeries(t *testing.T, fs disk.FS, dir string, before []ReadRow) (left int, why error) {
	t.Helper()
	e := Must(storage.OpenToScrub(core.Options{FS: fs, Dir: dir}))
	damage := Scrubbed(t, e)
	if err := errors.Join(e.Integrity.CutOutDamage(t.Context(), damage), e.Close()); len(damage) != 1 || err != nil {
		t.Fatalf("%v: %v", damage, err)
	}
	e = OpenSeriesTest(t, fs, Gauges(), 0)
	lost := Must(e.Lost())
	want := slices.DeleteFunc(slices.Clone(before), func(r ReadRow) bool {
		return slices.ContainsFunc(lost, func(s lostspan.Span) bool { return s.Meets(new(Partition(SeriesTable, r.Key))) })
	})
	Must(e.Integrity.Salvage(t.Context(), nil))
	got := ReadAll(t, e, storeapi.ReadSpec{Storage: SeriesTable, Range: Everything, Remains: true})
	if again := Scrubbed(t, e); !slices.Equal(Values(got), Values(want)) || len(want) == len(before) || len(again) > 0 {
		t.Fatalf("%d of %d rows, want %d; lost %v; %v", len(got), len(before), len(want), lost, again)
	}
	Check(t, e.Close())
	return len(got), damage[0].Why
}

func TestADamagedBlockCostsOnlyItsSeries(t *testing.T) {
	testscale.Require(t, testscale.CI)
	narrow := 0
	for seed := range uint64(6) {
		fs, random := disk.Crashable(), rand.New(rand.NewPCG(seed, 0))
		e := twoWindows(t, fs)
		before := ReadAll(t, e, storeapi.ReadSpec{Storage: SeriesTable, Range: Everything})
		largest := slices.MaxFunc(Must(e.SSTables()), func(a, b pebble.SSTableInfo) int { return int(a.Size) - int(b.Size) })
		Check(t, e.Close())
		Spoil(t, fs, e.PathOf(&largest), func(b []byte) []byte { b[random.IntN(len(b)*8/10)] ^= 4; return b })
		if left, _ := repairSeries(t, fs, e.Dir, before); left > len(before)/2 {
			narrow++
		}
	}
	if narrow < 4 { // a block between two windows costs the table
		t.Errorf("only %d of 6 flipped bits cost less than half of the table", narrow)
	}
}

// The file's checksums hold, as after a bug of the packer.
func TestScrubComputesStoredSumsAgain(t *testing.T) {
	fs := disk.Crashable()
	e := twoWindows(t, fs)
	before := ReadAll(t, e, storeapi.ReadSpec{Storage: SeriesTable, Range: Everything})
	var key, chunk []byte
	EachSeriesEntry(t, e, func(k, v []byte) { key, chunk = bytes.Clone(k), bytes.Clone(v) })
	sum := func(stored []byte) uint64 {
		var c series.Chunk
		if c.Open(stored) != nil {
			return 0
		}
		stamped, _ := c.Sum(series.NewHasher(0, nil), row.NoDeletion)
		return stamped
	}
	for right, i := sum(chunk), 0; ; i++ { // find a byte of the stored sum
		if chunk[i] ^= 0x10; sum(chunk) != right && sum(chunk) != 0 && i > 4 {
			break
		}
		chunk[i] ^= 0x10
	}
	Check(t, errors.Join(e.DB.Set(key, chunk, pebble.Sync), e.DB.Flush(), e.Close()))
	if left, why := repairSeries(t, fs, e.Dir, before); !strings.Contains(why.Error(), "not sound") || left < len(before)*8/10 {
		t.Errorf("%d of %d rows are left after %v", left, len(before), why)
	}
}

// Small files end inside series, and late points lie beside the chunks.
func TestSeriesAreStreamedAsChunks(t *testing.T) {
	from, to := twoWindows(t, disk.Crashable()), OpenSeriesTest(t, disk.Crashable(), Gauges(), 0)
	Check(t, ApplySeries(from, Points(9000, 9860, "7", "new")))
	Apply(t, from, HeaderMutation(SeriesTable, "8", row.Header{Deletion: 500}))
	all := storeapi.ReadSpec{Storage: SeriesTable, Range: Everything}
	spec, sent, in := all, 0, to.NewIngest(SeriesTable, Everything, 0)
	for spec.ByteLimit = 64 << 10; ; {
		file, stop, err := from.Export(t.Context(), &spec, nil)
		sent += len(file)
		Check(t, errors.Join(err, in.Add(file)))
		if spec.After = stop; stop == nil {
			break
		}
	}
	Check(t, in.Commit())
	if want := ReadAll(t, from, all); !slices.Equal(ReadAll(t, to, all), want) || sent > 4*len(want) {
		t.Errorf("the target has other rows, or %d rows took %d bytes", len(want), sent)
	}
	Check(t, errors.Join(from.Close(), to.Close()))
}

func TestAnIndexSkipsWholeSeries(t *testing.T) {
	e := twoWindows(t, disk.Crashable())
	byKey := storeapi.Index{
		ID: 10, Table: SeriesTable, Static: true, Term: func(dst, value []byte) []byte { return append(dst, value...) },
		Values: func(key, _ []byte, _ row.View, _ int64) [][]byte { return [][]byte{key} },
	}
	Check(t, e.SetTables(map[row.StorageID]core.TableKind{SeriesTable: core.OnDisk}, 10, byKey))
	got := ReadAll(t, e, storeapi.ReadSpec{Storage: SeriesTable, Range: Everything, Match: &storeapi.Match{Index: 10, Value: []byte("42")}})
	if want := ReadAll(t, e, Partition(SeriesTable, "42")); !slices.Equal(got, want) {
		t.Errorf("%d rows, want the %d of one series", len(got), len(want))
	}
	Check(t, e.Close())
}

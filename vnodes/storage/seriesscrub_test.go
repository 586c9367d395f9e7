package storage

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
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// twoWindows has settled points of many series in two windows.
func twoWindows(t *testing.T, fs disk.FS) *Engine {
	e := openSeriesTest(t, fs, gauges(), 0)
	for i := range 100 {
		check(t, applySeries(e, points(9850, 10_150, fmt.Sprint(i))))
	}
	check(t, errors.Join(e.CompactTable(t.Context(), seriesTable), e.Flush(t.Context())))
	return e
}

// repairSeries repairs a closed store. What stays has to be right, and what goes has to be known as lost.
func repairSeries(t *testing.T, fs disk.FS, dir string, before []readRow) (left int, why error) {
	t.Helper()
	e := must(OpenToScrub(Options{FS: fs, Dir: dir}))
	damage := scrubbed(t, e)
	if err := errors.Join(e.Integrity.CutOutDamage(t.Context(), damage), e.Close()); len(damage) != 1 || err != nil {
		t.Fatalf("%v: %v", damage, err)
	}
	e = openSeriesTest(t, fs, gauges(), 0)
	lost := must(e.Lost())
	want := slices.DeleteFunc(slices.Clone(before), func(r readRow) bool {
		return slices.ContainsFunc(lost, func(s Span) bool { return s.Meets(new(partition(seriesTable, r.key))) })
	})
	must(e.Integrity.Salvage(t.Context(), nil))
	got := readAll(t, e, storeapi.ReadSpec{Storage: seriesTable, Range: everything, Remains: true})
	if again := scrubbed(t, e); !slices.Equal(values(got), values(want)) || len(want) == len(before) || len(again) > 0 {
		t.Fatalf("%d of %d rows, want %d; lost %v; %v", len(got), len(before), len(want), lost, again)
	}
	check(t, e.Close())
	return len(got), damage[0].Why
}

func TestADamagedBlockCostsOnlyItsSeries(t *testing.T) {
	testscale.Require(t, testscale.CI)
	narrow := 0
	for seed := range uint64(6) {
		fs, random := disk.Crashable(), rand.New(rand.NewPCG(seed, 0))
		e := twoWindows(t, fs)
		before := readAll(t, e, storeapi.ReadSpec{Storage: seriesTable, Range: everything})
		largest := slices.MaxFunc(must(e.files()), func(a, b pebble.SSTableInfo) int { return int(a.Size) - int(b.Size) })
		check(t, e.Close())
		spoil(t, fs, e.pathOf(&largest), func(b []byte) []byte { b[random.IntN(len(b)*8/10)] ^= 4; return b })
		if left, _ := repairSeries(t, fs, e.dir, before); left > len(before)/2 {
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
	before := readAll(t, e, storeapi.ReadSpec{Storage: seriesTable, Range: everything})
	var key, chunk []byte
	eachSeriesEntry(t, e, func(k, v []byte) { key, chunk = bytes.Clone(k), bytes.Clone(v) })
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
	check(t, errors.Join(e.db.Set(key, chunk, pebble.Sync), e.db.Flush(), e.Close()))
	if left, why := repairSeries(t, fs, e.dir, before); !strings.Contains(why.Error(), "not sound") || left < len(before)*8/10 {
		t.Errorf("%d of %d rows are left after %v", left, len(before), why)
	}
}

// Small files end inside series, and late points lie beside the chunks.
func TestSeriesAreStreamedAsChunks(t *testing.T) {
	from, to := twoWindows(t, disk.Crashable()), openSeriesTest(t, disk.Crashable(), gauges(), 0)
	check(t, applySeries(from, points(9000, 9860, "7", "new")))
	apply(t, from, headerMutation(seriesTable, "8", row.Header{Deletion: 500}))
	all := storeapi.ReadSpec{Storage: seriesTable, Range: everything}
	spec, sent, in := all, 0, to.NewIngest(seriesTable, everything, 0)
	for spec.ByteLimit = 64 << 10; ; {
		file, stop, err := from.Export(t.Context(), &spec, nil)
		sent += len(file)
		check(t, errors.Join(err, in.Add(file)))
		if spec.After = stop; stop == nil {
			break
		}
	}
	check(t, in.Commit())
	if want := readAll(t, from, all); !slices.Equal(readAll(t, to, all), want) || sent > 4*len(want) {
		t.Errorf("the target has other rows, or %d rows took %d bytes", len(want), sent)
	}
	check(t, errors.Join(from.Close(), to.Close()))
}

func TestAnIndexSkipsWholeSeries(t *testing.T) {
	e := twoWindows(t, disk.Crashable())
	byKey := storeapi.Index{
		ID: 10, Table: seriesTable, Static: true, Term: func(dst, value []byte) []byte { return append(dst, value...) },
		Values: func(key, _ []byte, _ row.View, _ int64) [][]byte { return [][]byte{key} },
	}
	check(t, e.SetTables(map[row.StorageID]TableKind{seriesTable: OnDisk}, 10, byKey))
	got := readAll(t, e, storeapi.ReadSpec{Storage: seriesTable, Range: everything, Match: &storeapi.Match{Index: 10, Value: []byte("42")}})
	if want := readAll(t, e, partition(seriesTable, "42")); !slices.Equal(got, want) {
		t.Errorf("%d rows, want the %d of one series", len(got), len(want))
	}
	check(t, e.Close())
}

package storage

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// sortedFiles exports the test table.
func sortedFiles(e *Engine, limit int) (files [][]byte) {
	for spec := (storeapi.ReadSpec{Storage: testTable, Range: everything, Now: testNow, ByteLimit: limit}); ; {
		file, stop, err := e.Export(context.Background(), &spec, nil)
		if files = append(files, must(file, err)); stop == nil {
			return files
		}
		spec.After = stop
	}
}

// Files leave what their writes would have, whatever is written and swept between them, and after a power loss.
func TestIngestIsAMerge(t *testing.T) {
	testscale.Require(t, testscale.CI)
	rapid.Check(t, func(rt *rapid.T) {
		fs := disk.Crashable()
		giver, taker, twin := openRapid(rt, disk.Crashable()), openRapid(rt, fs), openRapid(rt, disk.Crashable())
		defer func() { failRapid(rt, errors.Join(giver.Close(), taker.Close(), twin.Close())) }()
		write := func(e *Engine, most int) {
			for range rapid.IntRange(0, most).Draw(rt, "writes") {
				m := drawMutation(rt)
				m.Storage = testTable
				failRapid(rt, errors.Join(applyErr(e, m), applyErr(twin, m)))
			}
		}
		write(giver, 30)
		in := taker.NewIngest(testTable, everything, rapid.SampledFrom([]int{0, 100}).Draw(rt, "least"))
		for _, file := range sortedFiles(giver, rapid.SampledFrom([]int{1, 200, 1 << 20}).Draw(rt, "bytes")) {
			write(taker, 2)
			failRapid(rt, in.Add(file))
			must(taker.Sweep(t.Context(), testTable, row.Purge{Horizon: row.NoDeletion}, 0, row.Never, unpaced))
		}
		failRapid(rt, in.Commit())
		after := openRapid(rt, must(disk.Cut{}.Clone(fs)))
		defer func() { failRapid(rt, after.Close()) }()
		specs := []storeapi.ReadSpec{{Storage: testTable, Range: everything, Now: testNow}}
		for _, r := range readAll(t, twin, specs[0]) {
			specs = append(specs, partition(testTable, r.key))
		}
		for _, spec := range specs {
			for _, e := range []*Engine{taker, after} {
				if got, want := readAll(t, e, spec), readAll(t, twin, spec); !slices.Equal(got, want) {
					rt.Fatalf("got %q\nwant %q", got, want)
				}
			}
		}
	})
}

// oneFile gives an SSTable with the row k/c=new, and an engine that has k/c=old.
func oneFile(t *testing.T) ([]byte, *Engine) {
	giver, taker := openTest(t, disk.Crashable()), openTest(t, disk.Crashable(), func(o *Options) { o.RowBytes = 1 << 20 })
	t.Cleanup(func() { check(t, errors.Join(giver.Close(), taker.Close())) })
	apply(t, giver, insert(testTable, "k", "c", 2, "new"))
	apply(t, taker, insert(testTable, "k", "c", 1, "old"))
	return sortedFiles(giver, 0)[0], taker
}

func TestIngestKeepsIndexesAndCacheRight(t *testing.T) {
	for indexed := range 3 { // before the file comes, while it is staged, afterwards
		file, e := oneFile(t)
		in := e.NewIngest(testTable, everything, 0)
		for i, step := range []func() error{func() error { return in.Add(file) }, in.Commit, e.Sync} {
			readAll(t, e, partition(testTable, "k"))
			if i == indexed {
				check(t, setIndexes(e, valueIndex))
			}
			check(t, step())
		}
		for _, spec := range []storeapi.ReadSpec{partition(testTable, "k"), {Storage: testTable, Range: everything, Now: testNow, Match: &storeapi.Match{Index: valueIndex.ID, Value: []byte("new")}}} {
			if got := values(readAll(t, e, spec)); !slices.Equal(got, []string{"k/c=new"}) {
				t.Errorf("indexed at step %d: %v", indexed, got)
			}
		}
	}
}

func TestIngestOutdatesCopiesOfRows(t *testing.T) {
	file, e := oneFile(t)
	_, version, _ := e.Changed(testTable, 0, allRowKeys)
	in := e.NewIngest(testTable, everything, 0)
	check(t, errors.Join(in.Add(file), in.Commit()))
	if list, _, known := e.Changed(testTable, version, allRowKeys); known && len(list) == 0 {
		t.Error("nothing is said to have changed")
	}
}

// A read inside a partition looks for a header only where the table is known to have some.
func TestIngestOfATablesFirstHeader(t *testing.T) {
	_, giver := oneFile(t)
	_, e := oneFile(t)
	apply(t, giver, headerMutation(testTable, "k", row.Header{Deletion: 5}))
	in, spec := e.NewIngest(testTable, everything, 0), partition(testTable, "k")
	check(t, errors.Join(in.Add(sortedFiles(giver, 0)[0]), in.Commit()))
	spec.Slices = []storeapi.Slice{{Start: []byte("b")}}
	if got := values(readAll(t, e, spec)); len(got) > 0 {
		t.Errorf("the deletion doesn't cover %v", got)
	}
}

func TestIngestRefusesBadFiles(t *testing.T) {
	file, e := oneFile(t)
	for i := range file {
		flipped := bytes.Clone(file)
		flipped[i] ^= 1
		for _, bad := range [][]byte{flipped, file[:max(i, 1)]} {
			if err := e.NewIngest(testTable, everything, 0).Add(bad); !errors.Is(err, storeapi.ErrBadFile) {
				t.Fatalf("damaged at %d: %v", i, err)
			}
		}
	}
	if err := e.NewIngest(testTable, tokenRangeOf("l"), 0).Add(file); !errors.Is(err, storeapi.ErrBadFile) {
		t.Errorf("another range's: %v", err)
	}
}

func BenchmarkExportAndIngest(b *testing.B) {
	giver, random, value := openTest(b, disk.Real(), func(o *Options) { o.Dir, o.Sync = b.TempDir(), SyncPeriodic }), rand.NewChaCha8([32]byte{}), make([]byte, 1000)
	const rows = 32_000
	for i := range rows {
		must(random.Read(value))
		apply(b, giver, insert(testTable, uint32Key(i), "c", 1, string(value)))
	}
	check(b, giver.Flush(b.Context()))
	b.SetBytes(rows * 1000)
	for b.Loop() {
		taker := openTest(b, disk.Real(), func(o *Options) { o.Dir = b.TempDir() })
		in := taker.NewIngest(testTable, everything, 0)
		for _, file := range sortedFiles(giver, 8<<20) {
			check(b, in.Add(file))
		}
		check(b, errors.Join(in.Commit(), taker.Close()))
	}
	check(b, giver.Close())
}

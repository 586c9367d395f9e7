package transfer_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Files leave what their writes would have, whatever is written and swept between them, and after a power loss.
func TestIngestIsAMerge(t *testing.T) {
	testscale.Require(t, testscale.CI)
	rapid.Check(t, func(rt *rapid.T) {
		fs := disk.Crashable()
		giver, taker, twin := OpenRapid(rt, disk.Crashable()), OpenRapid(rt, fs), OpenRapid(rt, disk.Crashable())
		defer func() { FailRapid(rt, errors.Join(giver.Close(), taker.Close(), twin.Close())) }()
		write := func(e *storage.Engine, most int) {
			for range rapid.IntRange(0, most).Draw(rt, "writes") {
				m := DrawMutation(rt)
				m.Storage = TestTable
				FailRapid(rt, errors.Join(ApplyErr(e, m), ApplyErr(twin, m)))
			}
		}
		write(giver, 30)
		in := taker.NewIngest(TestTable, Everything, rapid.SampledFrom([]int{0, 100}).Draw(rt, "least"))
		for _, file := range SortedFiles(giver, rapid.SampledFrom([]int{1, 200, 1 << 20}).Draw(rt, "bytes")) {
			write(taker, 2)
			FailRapid(rt, in.Add(file))
			Must(taker.Sweep(t.Context(), TestTable, row.Purge{Horizon: row.NoDeletion}, 0, row.Never, Unpaced))
		}
		FailRapid(rt, in.Commit())
		after := OpenRapid(rt, Must(disk.Cut{}.Clone(fs)))
		defer func() { FailRapid(rt, after.Close()) }()
		specs := []storeapi.ReadSpec{{Storage: TestTable, Range: Everything, Now: TestNow}}
		for _, r := range ReadAll(t, twin, specs[0]) {
			specs = append(specs, Partition(TestTable, r.Key))
		}
		for _, spec := range specs {
			for _, e := range []*storage.Engine{taker, after} {
				if got, want := ReadAll(t, e, spec), ReadAll(t, twin, spec); !slices.Equal(got, want) {
					rt.Fatalf("got %q\nwant %q", got, want)
				}
			}
		}
	})
}

func TestIngestKeepsIndexesAndCacheRight(t *testing.T) {
	for indexed := range 3 { // before the file comes, while it is staged, afterwards
		file, e := OneFile(t)
		in := e.NewIngest(TestTable, Everything, 0)
		for i, step := range []func() error{func() error { return in.Add(file) }, in.Commit, e.Sync} {
			ReadAll(t, e, Partition(TestTable, "k"))
			if i == indexed {
				Check(t, SetIndexes(e, ValueIndex))
			}
			Check(t, step())
		}
		for _, spec := range []storeapi.ReadSpec{Partition(TestTable, "k"), {Storage: TestTable, Range: Everything, Now: TestNow, Match: &storeapi.Match{Index: ValueIndex.ID, Value: []byte("new")}}} {
			if got := Values(ReadAll(t, e, spec)); !slices.Equal(got, []string{"k/c=new"}) {
				t.Errorf("indexed at step %d: %v", indexed, got)
			}
		}
	}
}

func TestIngestOutdatesCopiesOfRows(t *testing.T) {
	file, e := OneFile(t)
	_, version, _ := e.Changed(TestTable, 0, AllRowKeys)
	in := e.NewIngest(TestTable, Everything, 0)
	Check(t, errors.Join(in.Add(file), in.Commit()))
	if list, _, known := e.Changed(TestTable, version, AllRowKeys); known && len(list) == 0 {
		t.Error("nothing is said to have changed")
	}
}

// A read inside a partition looks for a header only where the table is known to have some.
func TestIngestOfATablesFirstHeader(t *testing.T) {
	_, giver := OneFile(t)
	_, e := OneFile(t)
	Apply(t, giver, HeaderMutation(TestTable, "k", row.Header{Deletion: 5}))
	in, spec := e.NewIngest(TestTable, Everything, 0), Partition(TestTable, "k")
	Check(t, errors.Join(in.Add(SortedFiles(giver, 0)[0]), in.Commit()))
	spec.Slices = []storeapi.Slice{{Start: []byte("b")}}
	if got := Values(ReadAll(t, e, spec)); len(got) > 0 {
		t.Errorf("the deletion doesn't cover %v", got)
	}
}

func TestIngestRefusesBadFiles(t *testing.T) {
	file, e := OneFile(t)
	for i := range file {
		flipped := bytes.Clone(file)
		flipped[i] ^= 1
		for _, bad := range [][]byte{flipped, file[:max(i, 1)]} {
			if err := e.NewIngest(TestTable, Everything, 0).Add(bad); !errors.Is(err, storeapi.ErrBadFile) {
				t.Fatalf("damaged at %d: %v", i, err)
			}
		}
	}
	if err := e.NewIngest(TestTable, TokenRangeOf("l"), 0).Add(file); !errors.Is(err, storeapi.ErrBadFile) {
		t.Errorf("another range's: %v", err)
	}
}

func BenchmarkExportAndIngest(b *testing.B) {
	giver, random, value := OpenTest(b, disk.Real(), func(o *core.Options) { o.Dir, o.Sync = b.TempDir(), core.SyncPeriodic }), rand.NewChaCha8([32]byte{}), make([]byte, 1000)
	const rows = 32_000
	for i := range rows {
		Must(random.Read(value))
		Apply(b, giver, Insert(TestTable, Uint32Key(i), "c", 1, string(value)))
	}
	Check(b, giver.Flush(b.Context()))
	b.SetBytes(rows * 1000)
	for b.Loop() {
		taker := OpenTest(b, disk.Real(), func(o *core.Options) { o.Dir = b.TempDir() })
		in := taker.NewIngest(TestTable, Everything, 0)
		for _, file := range SortedFiles(giver, 8<<20) {
			Check(b, in.Add(file))
		}
		Check(b, errors.Join(in.Commit(), taker.Close()))
	}
	Check(b, giver.Close())
}

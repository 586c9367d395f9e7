package core_test

import (
	"cmp"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// TestPointsAreSought reads single rows by slices that hold one key each, forward and backward, on disk and in memory.
func TestPointsAreSought(t *testing.T) {
	for _, id := range []row.StorageID{TestTable, MemoryTable} {
		e := OpenTest(t, disk.Crashable())
		for _, c := range []string{"a", "b", "b\x01", "c"} {
			Apply(t, e, Insert(id, "k", c, 1, "v"+c))
		}
		for _, reverse := range []bool{false, true} {
			spec := Partition(id, "k")
			spec.Reverse = reverse
			spec.Slices = []storeapi.Slice{{Start: []byte("a"), End: []byte("a\x00")}, {Start: []byte("aa"), End: []byte("aa\x00")}, {Start: []byte("b"), End: []byte("b\x00")}, {Start: []byte("c"), End: []byte("c\x00")}}
			want := []string{"k/a=va", "k/b=vb", "k/c=vc"}
			if reverse {
				slices.Reverse(want)
			}
			if got := Values(ReadAll(t, e, spec)); !slices.Equal(got, want) {
				t.Errorf("storage %d, reverse %v: %q, want %q", id, reverse, got, want)
			}
		}
		Check(t, e.Close())
	}
}

// TestAPointReadDoesNotWalkAHotRowsVersions: the versions of a hot row that lie in memory are stepped over only by
// whoever goes on behind it.
func TestAPointReadDoesNotWalkAHotRowsVersions(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	for i := range int64(1000) {
		Apply(t, e, Insert(TestTable, "k", "", i, "v"))
	}
	table := e.Table(TestTable)
	table.HasHeaders.Store(true) // else one row takes no iterator
	steps := func(points []storeapi.Slice) int {
		spec := Partition(TestTable, "k")
		spec.Slices = points
		return Must(e.StepsOfRead(t.Context(), table, &spec))
	}
	if n := steps([]storeapi.Slice{{Start: []byte{}, End: []byte{0}}}); n > 4*stripes.HotWrites {
		t.Errorf("a point read took %d steps inside the store", n)
	}
	if n := steps(nil); n < 900 {
		t.Errorf("a read to the partition's end took only %d steps: this test measures nothing", n)
	}
	Check(t, e.Close())
}

// A read that leaves a partition early and ends inside another one goes on between them.
func TestReadHeadsUntilARow(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { _ = e.Close() }()
	for _, key := range []string{"a", "b", "c"} {
		for _, c := range []string{"1", "2", "3"} {
			Apply(t, e, Insert(TestTable, key, c, 5, "v"))
		}
	}
	keys := []string{"a", "b", "c"}
	slices.SortFunc(keys, func(a, b string) int { return cmp.Compare(TokenOf([]byte(a)), TokenOf([]byte(b))) })
	got := Values(ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything, NoRows: true, Now: TestNow,
		Local: storeapi.LocalOptions{Until: &row.Position{Token: TokenOf([]byte(keys[1])), Key: []byte(keys[1]), Clustering: []byte("2")}}}))
	if want := []string{keys[0] + "/1=v", keys[1] + "/1=v"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

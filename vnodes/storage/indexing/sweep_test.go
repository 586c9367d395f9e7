package indexing_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/indexing"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// plainView has a partition for each value of column 1.
var plainView = storeapi.Index{ID: 21, Table: TestTable, Place: func(key, clustering []byte, v row.View, now int64) (row.Position, bool) {
	cell, ok := v.Find(1)
	return row.Position{Token: 1, Key: cell.Value, Clustering: slices.Concat(key, clustering)}, ok && cell.LiveAt(now)
}}

// withValue asks PlainIndex or plainView for the rows of a value.
func withValue(x storeapi.Index, value string) *storeapi.ReadSpec {
	if x.Place != nil {
		return &storeapi.ReadSpec{Storage: x.ID, Token: 1, Key: []byte(value), Among: []vnodes.Range{Everything}}
	}
	return &storeapi.ReadSpec{Storage: TestTable, Range: Everything, Match: &storeapi.Match{Index: x.ID, Value: []byte(value)}}
}

func TestStaleEntriesGo(t *testing.T) {
	rows := indexing.WalkEntries + 10
	for _, x := range []storeapi.Index{PlainIndex, plainView} {
		synctest.Test(t, func(t *testing.T) {
			e := OpenTest(t, disk.Crashable())
			defer func() { Check(t, e.Close()) }()
			Check(t, SetIndexes(e, x))
			for stamp, value := range []string{"a", "b", "c"} {
				var ms []row.Mutation
				for i := range rows {
					ms = append(ms, Insert(TestTable, "k", strconv.Itoa(i), int64(stamp), value))
				}
				Apply(t, e, ms...)
			}
			want := func(when string, entries int) {
				synctest.Wait()
				if n := Stored(t, e, x.ID); n != entries {
					t.Errorf("index %d, %s: %d entries, want %d", x.ID, when, n, entries)
				}
			}
			want("at first", 3*rows)
			ReadAll(t, e, *withValue(x, "a"))
			want("after a read", 2*rows)
			time.Sleep(indexing.FollowAfter)
			want("after an epoch", rows)
			Check(t, e.DeleteRange(TestTable, Everything))
			time.Sleep(indexing.WalkEvery)
			want("after the range has moved away", 0)
		})
	}
}

func TestAnEntryThatIsWrittenAgainStays(t *testing.T) {
	for _, x := range []storeapi.Index{PlainIndex, plainView} {
		synctest.Test(t, func(t *testing.T) {
			e := OpenTest(t, disk.Crashable())
			defer func() { Check(t, e.Close()) }()
			Check(t, SetIndexes(e, x))
			Apply(t, e, Insert(TestTable, "k", "c", 1, "a"), Insert(TestTable, "k", "c", 2, "b"))
			disable, err := fault.Enable("storage/entry-looked", func() error {
				Apply(t, e, Insert(TestTable, "k", "c", 3, "a"))
				return nil
			})
			Check(t, err)
			defer disable()
			ReadAll(t, e, *withValue(x, "a"))
			synctest.Wait()
			if len(ReadAll(t, e, *withValue(x, "a"))) == 0 {
				t.Errorf("index %d has lost the row", x.ID)
			}
		})
	}
}

func TestAViewGivesNoPartOfItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := OpenTest(t, disk.Crashable())
		defer func() { Check(t, e.Close()) }()
		Apply(t, e, Insert(TestTable, "k", "c", 1, "a"))
		disable, err := fault.Enable("storage/build-page", func() error { return storeapi.ErrDiskFull })
		Check(t, err)
		Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.OnDisk}, plainView.ID, plainView))
		if _, err := e.Read(t.Context(), withValue(plainView, "a"), nil); !errors.Is(err, storeapi.ErrBuilding) || e.Indexes.Built(plainView.ID) {
			t.Errorf("during the build: %v", err)
		}
		disable()
		time.Sleep(2 * core.BuildRetry)
		if len(ReadAll(t, e, *withValue(plainView, "a"))) == 0 {
			t.Error("no row after the build")
		}
	})
}

func TestAViewShowsOnlyWhatIsDurable(t *testing.T) {
	e, _ := HeldSync(t)
	Check(t, SetIndexes(e, plainView))
	if page, err := e.Read(Brief(t), withValue(plainView, "v"), nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a read before the sync gave %d bytes, %v", len(page), err)
	}
}

func TestAViewMeetsWhatItsTableHasLost(t *testing.T) {
	spec := storeapi.ReadSpec{Storage: plainView.ID, Base: TestTable, Token: 50, Key: []byte("a"), Among: []vnodes.Range{{Start: 0, End: 10}}}
	if !(lostspan.Span{Storage: TestTable, First: 5, Last: 6}).Meets(&spec) || (lostspan.Span{Storage: TestTable, First: 11, Last: 60}).Meets(&spec) {
		t.Error("what counts is where its rows lie in the table")
	}
}

// A narrow range costs its own rows, and one with too many entries is scanned for.
func TestRangesOfEntries(t *testing.T) {
	rows := core.MaxRangeEntries + 100
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	Check(t, SetIndexes(e, PlainIndex))
	var ms []row.Mutation
	for i := range rows {
		ms = append(ms, Insert(TestTable, strconv.Itoa(i%7), strconv.Itoa(i), 1, fmt.Sprintf("%05d", i)))
	}
	Apply(t, e, ms...)
	for want, b := range map[int]*storeapi.Between{
		11: {Low: []byte("00010"), High: []byte("00020")}, rows - 10: {Low: []byte("00010")}, 0: {Low: []byte("2"), High: []byte("1")},
		5: {Low: []byte("00010"), High: []byte("00020"), Parts: []storeapi.Between{
			{Low: []byte("00010"), High: []byte("00012")}, {Low: []byte("00019"), High: []byte("00020")},
		}},
	} {
		before := e.Counts.Entries.Load()
		got, err := FindAll(func(s *storeapi.ReadSpec) ([]byte, error) { return e.Read(t.Context(), s, nil) },
			storeapi.ReadSpec{Storage: TestTable, Range: Everything, Match: &storeapi.Match{Index: PlainIndex.ID}, Between: b, RowLimit: want / 3})
		if work := int(e.Counts.Entries.Load() - before); err != nil || len(got) != want || work > min(rows, want*(core.EntryWork+1)) {
			t.Errorf("%q: %d rows for %d of work, %v; want %d", *b, len(got), work, err, want)
		}
	}
}

func TestASecondTermSparesRows(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	Check(t, SetIndexes(e, storeapi.Index{ID: 20, Table: TestTable, Column: 1, Term: func(dst, v []byte) []byte { return append(dst, v[0]) }},
		storeapi.Index{ID: 21, Table: TestTable, Column: 1, Term: func(dst, v []byte) []byte { return append(dst, v[1]) }}))
	for i := range 100 {
		Apply(t, e, Insert(TestTable, strconv.Itoa(i%7), strconv.Itoa(i), 1, fmt.Sprintf("%02d", i)))
	}
	for also, want := range map[row.StorageID]int{21: 1, 99: 10} { // the second isn't known here
		got, err := FindAll(func(s *storeapi.ReadSpec) ([]byte, error) { return e.Read(t.Context(), s, nil) },
			storeapi.ReadSpec{Storage: TestTable, Range: Everything, Match: &storeapi.Match{Index: 20, Value: []byte("42")}, Local: storeapi.LocalOptions{Also: &storeapi.Match{Index: also, Value: []byte("42")}}})
		if err != nil || len(got) != want || !slices.ContainsFunc(got, func(f Found) bool { return f.Clustering == "42" }) {
			t.Errorf("with index %d: %q, %v", also, got, err)
		}
	}
}

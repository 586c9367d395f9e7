package storage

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
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// plainView has a partition for each value of column 1.
var plainView = storeapi.Index{ID: 21, Table: testTable, Place: func(key, clustering []byte, v row.View, now int64) (row.Position, bool) {
	cell, ok := v.Find(1)
	return row.Position{Token: 1, Key: cell.Value, Clustering: slices.Concat(key, clustering)}, ok && cell.LiveAt(now)
}}

// withValue asks plainIndex or plainView for the rows of a value.
func withValue(x storeapi.Index, value string) *storeapi.ReadSpec {
	if x.Place != nil {
		return &storeapi.ReadSpec{Storage: x.ID, Token: 1, Key: []byte(value), Among: []vnodes.Range{everything}}
	}
	return &storeapi.ReadSpec{Storage: testTable, Range: everything, Match: &storeapi.Match{Index: x.ID, Value: []byte(value)}}
}

func TestStaleEntriesGo(t *testing.T) {
	rows := walkEntries + 10
	for _, x := range []storeapi.Index{plainIndex, plainView} {
		synctest.Test(t, func(t *testing.T) {
			e := openTest(t, disk.Crashable())
			defer func() { check(t, e.Close()) }()
			check(t, setIndexes(e, x))
			for stamp, value := range []string{"a", "b", "c"} {
				var ms []row.Mutation
				for i := range rows {
					ms = append(ms, insert(testTable, "k", strconv.Itoa(i), int64(stamp), value))
				}
				apply(t, e, ms...)
			}
			want := func(when string, entries int) {
				synctest.Wait()
				if n := stored(t, e, x.ID); n != entries {
					t.Errorf("index %d, %s: %d entries, want %d", x.ID, when, n, entries)
				}
			}
			want("at first", 3*rows)
			readAll(t, e, *withValue(x, "a"))
			want("after a read", 2*rows)
			time.Sleep(followAfter)
			want("after an epoch", rows)
			check(t, e.DeleteRange(testTable, everything))
			time.Sleep(walkEvery)
			want("after the range has moved away", 0)
		})
	}
}

func TestAnEntryThatIsWrittenAgainStays(t *testing.T) {
	for _, x := range []storeapi.Index{plainIndex, plainView} {
		synctest.Test(t, func(t *testing.T) {
			e := openTest(t, disk.Crashable())
			defer func() { check(t, e.Close()) }()
			check(t, setIndexes(e, x))
			apply(t, e, insert(testTable, "k", "c", 1, "a"), insert(testTable, "k", "c", 2, "b"))
			disable, err := fault.Enable("storage/entry-looked", func() error {
				apply(t, e, insert(testTable, "k", "c", 3, "a"))
				return nil
			})
			check(t, err)
			defer disable()
			readAll(t, e, *withValue(x, "a"))
			synctest.Wait()
			if len(readAll(t, e, *withValue(x, "a"))) == 0 {
				t.Errorf("index %d has lost the row", x.ID)
			}
		})
	}
}

func TestAViewGivesNoPartOfItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := openTest(t, disk.Crashable())
		defer func() { check(t, e.Close()) }()
		apply(t, e, insert(testTable, "k", "c", 1, "a"))
		disable, err := fault.Enable("storage/build-page", func() error { return storeapi.ErrDiskFull })
		check(t, err)
		check(t, e.SetTables(map[row.StorageID]TableKind{testTable: OnDisk}, plainView.ID, plainView))
		if _, err := e.Read(t.Context(), withValue(plainView, "a"), nil); !errors.Is(err, storeapi.ErrBuilding) || e.Indexes.Built(plainView.ID) {
			t.Errorf("during the build: %v", err)
		}
		disable()
		time.Sleep(2 * buildRetry)
		if len(readAll(t, e, *withValue(plainView, "a"))) == 0 {
			t.Error("no row after the build")
		}
	})
}

func TestAViewShowsOnlyWhatIsDurable(t *testing.T) {
	e, _ := heldSync(t)
	check(t, setIndexes(e, plainView))
	if page, err := e.Read(brief(t), withValue(plainView, "v"), nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a read before the sync gave %d bytes, %v", len(page), err)
	}
}

func TestAViewMeetsWhatItsTableHasLost(t *testing.T) {
	spec := storeapi.ReadSpec{Storage: plainView.ID, Base: testTable, Token: 50, Key: []byte("a"), Among: []vnodes.Range{{Start: 0, End: 10}}}
	if !(Span{testTable, 5, 6}).Meets(&spec) || (Span{testTable, 11, 60}).Meets(&spec) {
		t.Error("what counts is where its rows lie in the table")
	}
}

// A narrow range costs its own rows, and one with too many entries is scanned for.
func TestRangesOfEntries(t *testing.T) {
	rows := maxRangeEntries + 100
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	check(t, setIndexes(e, plainIndex))
	var ms []row.Mutation
	for i := range rows {
		ms = append(ms, insert(testTable, strconv.Itoa(i%7), strconv.Itoa(i), 1, fmt.Sprintf("%05d", i)))
	}
	apply(t, e, ms...)
	for want, b := range map[int]*storeapi.Between{
		11: {Low: []byte("00010"), High: []byte("00020")}, rows - 10: {Low: []byte("00010")}, 0: {Low: []byte("2"), High: []byte("1")},
		5: {Low: []byte("00010"), High: []byte("00020"), Parts: []storeapi.Between{
			{Low: []byte("00010"), High: []byte("00012")}, {Low: []byte("00019"), High: []byte("00020")},
		}},
	} {
		before := e.counts.entries.Load()
		got, err := findAll(func(s *storeapi.ReadSpec) ([]byte, error) { return e.Read(t.Context(), s, nil) },
			storeapi.ReadSpec{Storage: testTable, Range: everything, Match: &storeapi.Match{Index: plainIndex.ID}, Between: b, RowLimit: want / 3})
		if work := int(e.counts.entries.Load() - before); err != nil || len(got) != want || work > min(rows, want*(entryWork+1)) {
			t.Errorf("%q: %d rows for %d of work, %v; want %d", *b, len(got), work, err, want)
		}
	}
}

func TestASecondTermSparesRows(t *testing.T) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	check(t, setIndexes(e, storeapi.Index{ID: 20, Table: testTable, Column: 1, Term: func(dst, v []byte) []byte { return append(dst, v[0]) }},
		storeapi.Index{ID: 21, Table: testTable, Column: 1, Term: func(dst, v []byte) []byte { return append(dst, v[1]) }}))
	for i := range 100 {
		apply(t, e, insert(testTable, strconv.Itoa(i%7), strconv.Itoa(i), 1, fmt.Sprintf("%02d", i)))
	}
	for also, want := range map[row.StorageID]int{21: 1, 99: 10} { // the second isn't known here
		got, err := findAll(func(s *storeapi.ReadSpec) ([]byte, error) { return e.Read(t.Context(), s, nil) },
			storeapi.ReadSpec{Storage: testTable, Range: everything, Match: &storeapi.Match{Index: 20, Value: []byte("42")}, Local: storeapi.LocalOptions{Also: &storeapi.Match{Index: also, Value: []byte("42")}}})
		if err != nil || len(got) != want || !slices.ContainsFunc(got, func(f found) bool { return f.clustering == "42" }) {
			t.Errorf("with index %d: %q, %v", also, got, err)
		}
	}
}

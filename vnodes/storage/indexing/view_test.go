package indexing_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

func withRowCache(o *core.Options) { o.RowBytes = 4 << 20 }

func TestAViewReadsUnchangedRowsFromTheRowCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := OpenTest(t, disk.Crashable(), withRowCache)
		defer func() { Check(t, e.Close()) }()
		Check(t, SetIndexes(e, plainView))
		Apply(t, e, Insert(TestTable, "j", "c", 1, "a"), Insert(TestTable, "k", "c", 1, "a"))
		first := ReadAll(t, e, *withValue(plainView, "a"))
		fault.RowCache.Switch(true)
		defer fault.RowCache.Reset()
		second := ReadAll(t, e, *withValue(plainView, "a"))
		if hits := fault.RowCache.Taken(); hits != 2 || fmt.Sprint(first) != fmt.Sprint(second) {
			t.Errorf("%d hits gave %v, want 2 and %v", hits, second, first)
		}
	})
}

func TestAViewsPageOmitsWhatIsWrittenDuringItsRead(t *testing.T) {
	for name, change := range map[string]func(*storage.Engine){
		"a move":     func(e *storage.Engine) { Apply(t, e, Insert(TestTable, "k", "c", 2, "b")) },
		"a deletion": func(e *storage.Engine) { Apply(t, e, HeaderMutation(TestTable, "k", row.Header{Deletion: 2})) },
		"a cleanup":  func(e *storage.Engine) { Check(t, e.DeleteRange(TestTable, Everything)) },
	} {
		e := OpenTest(t, disk.Crashable(), withRowCache)
		view := plainView
		var armed atomic.Bool
		view.Place = func(key, clustering []byte, v row.View, now int64) (row.Position, bool) {
			if now != row.Ever && armed.Swap(false) { // the read has its first row
				change(e)
			}
			return plainView.Place(key, clustering, v, now)
		}
		Check(t, SetIndexes(e, view))
		Apply(t, e, Insert(TestTable, "j", "c", 1, "a"), Insert(TestTable, "k", "c", 1, "a"))
		before := fmt.Sprint(ReadAll(t, e, *withValue(view, "a")))
		armed.Store(true)
		if during := fmt.Sprint(ReadAll(t, e, *withValue(view, "a"))); during != before {
			t.Errorf("during %s: %v, want %v", name, during, before)
		}
		if after := fmt.Sprint(ReadAll(t, e, *withValue(view, "a"))); after == before {
			t.Errorf("after %s: still %v", name, after)
		}
		Check(t, e.Close())
	}
}

// Each write takes the value from one row and gives it to the other, so every moment has one row with it.
func TestAViewShowsOneMomentBesideWrites(t *testing.T) {
	e := OpenTest(t, disk.Crashable(), withRowCache)
	defer func() { Check(t, e.Close()) }()
	Check(t, SetIndexes(e, plainView))
	swap := func(stamp int64) {
		values := []string{"a", "b"}
		Apply(t, e, Insert(TestTable, "j", "c", stamp, values[stamp%2]), Insert(TestTable, "k", "c", stamp, values[1-stamp%2]))
	}
	swap(1)
	want := len(ReadAll(t, e, *withValue(plainView, "a")))
	var ended atomic.Bool
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		defer ended.Store(true)
		for stamp := range int64(2000) {
			swap(stamp + 2)
		}
	})
	for !ended.Load() {
		if rows := ReadAll(t, e, *withValue(plainView, "a")); len(rows) != want {
			t.Fatalf("the page has %v", rows)
		}
	}
}

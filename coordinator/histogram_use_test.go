package coordinator

import (
	"slices"
	"testing"
)

func TestIdleTablesAreNotSampled(t *testing.T) {
	var active activeTables
	times := &TableTimes{table: 7}
	for _, writes := range []int64{5, 1, 0, 2} {
		var want []TableUse
		if writes > 0 {
			active.add(times)
			times.MoreWrites.Add(writes)
			want = []TableUse{{Table: 7, Writes: writes}}
		}
		if got := active.take(); !slices.Equal(got, want) || len(active.list) != len(want) {
			t.Errorf("after %d writes: %v, and %d tables are listed", writes, got, len(active.list))
		}
	}
}

package plan

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes/types"
)

// TestFloorAgainstTwin holds floorMillis to a twin that tries every multiple, from the month of the time down.
func TestFloorAgainstTwin(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		start := rapid.Int64Range(-1e13, 1e13).Draw(t, "start")
		at := start + rapid.Int64Range(0, 1e14).Draw(t, "later")
		d := types.DurationValue{
			Months: rapid.Int32Range(0, 30).Draw(t, "months"), Days: rapid.Int32Range(0, 100).Draw(t, "days"),
			Nanos: rapid.Int64Range(0, 1e8).Draw(t, "ms") * int64(time.Millisecond),
		}
		if got, want := floorMillis(at, start, d), slowFloor(at, start, d); got != want {
			t.Fatalf("%d, not %d", got, want)
		}
	})
}

func slowFloor(at, start int64, d types.DurationValue) int64 {
	rest := int64(d.Days)*dayMillis + d.Nanos/int64(time.Millisecond)
	if d.Months == 0 {
		if rest == 0 {
			return at
		}
		return start + (at-start)/rest*rest
	}
	from, to := time.UnixMilli(start).UTC(), time.UnixMilli(at).UTC()
	for n := (to.Year()*12 + int(to.Month()) - from.Year()*12 - int(from.Month())) / int(d.Months); ; n-- {
		month := time.Date(from.Year(), from.Month()+time.Month(n*int(d.Months)), 1, 0, 0, 0, 0, time.UTC)
		day := min(from.Day(), month.AddDate(0, 1, -1).Day())
		floor := month.UnixMilli() + int64(day-1)*dayMillis + start - from.Truncate(24*time.Hour).UnixMilli() + int64(n)*rest
		if floor <= at || rest == 0 || n == 0 {
			return floor
		}
	}
}

func BenchmarkFloorOfMonthsAndDays(b *testing.B) {
	for b.Loop() {
		floorMillis(1e18, 0, types.DurationValue{Months: 1, Days: 1}) // 30 million years
	}
}

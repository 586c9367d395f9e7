package storage

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
)

// clipKeys is the number of one-byte clustering keys that these tests use.
const clipKeys = 12

// someIntervals returns ascending, disjoint intervals. They may touch, and may be unbounded at either end.
func someIntervals(rng *rand.Rand) (out []Slice) {
	for at := rng.IntN(4); at < clipKeys; at += rng.IntN(6) {
		s := Slice{Start: []byte{byte(at)}[:min(at, 1)]}
		if at += 1 + rng.IntN(4); at < clipKeys {
			s.End = []byte{byte(at)}
		}
		out = append(out, s)
	}
	return out
}

// overlappingByKeys is Overlapping, computed by trying every key.
func overlappingByKeys(ranges []row.RangeDeletion, asked []Slice) (found []row.RangeDeletion) {
	has := func(s Slice, key string) bool { return string(s.Start) <= key && (s.End == nil || key < string(s.End)) }
	for _, r := range ranges {
		overlaps := false
		for key := range rune(clipKeys) {
			for _, s := range asked {
				overlaps = overlaps || has(s, string(key)) && has(Slice{r.Start, r.End}, string(key))
			}
		}
		if overlaps {
			found = append(found, r)
		}
	}
	return found
}

func TestOverlappingRangeTombstones(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 2000 {
		var ranges []row.RangeDeletion
		for _, s := range someIntervals(rng) {
			ranges = append(ranges, row.RangeDeletion{Start: s.Start, End: s.End})
		}
		asked := someIntervals(rng)
		if got, want := Overlapping(ranges, asked), overlappingByKeys(ranges, asked); !reflect.DeepEqual(got, want) {
			t.Fatalf("%v in %v: got %v, want %v", ranges, asked, got, want)
		}
	}
}

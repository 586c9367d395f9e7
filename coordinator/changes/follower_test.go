package changes

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestUnknownSlicesAreTheWantedOnesWithoutTheKnown(t *testing.T) {
	const keys = 12
	slice := rapid.Custom(func(t *rapid.T) (s storeapi.Slice) {
		start := rapid.IntRange(-1, keys-1).Draw(t, "start")
		if start >= 0 {
			s.Start = []byte{byte(start)}
		}
		if end := rapid.IntRange(start+1, keys).Draw(t, "end"); end < keys {
			s.End = []byte{byte(end)}
		}
		return s
	})
	rapid.Check(t, func(t *rapid.T) {
		p := &knownPartition{known: JoinSlices(rapid.SliceOfN(slice, 0, 4).Draw(t, "known"))}
		wanted := JoinSlices(rapid.SliceOfN(slice, 1, 4).Draw(t, "wanted"))
		missing, lacksAny := p.unknown(wanted), false
		has := func(list []storeapi.Slice, key []byte) bool { return len(list) > 0 && inSlices(list, key) }
		for i := -1; i <= keys; i++ {
			key := []byte{byte(i)}[:min(i+1, 1)]
			lacks := has(wanted, key) && !has(p.known, key)
			if lacksAny = lacksAny || lacks; has(missing, key) != lacks {
				t.Fatalf("%v lacks %v, which is wrong for %v", p.known, missing, key)
			}
		}
		if lacksAny != (missing != nil) {
			t.Fatalf("%v lacks the empty slices %v", p.known, missing)
		}
	})
}

package rangetree

import (
	"encoding/binary"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// The model is a sorted list, as in row.Header.
func TestTreeEqualsAList(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	span := func(width int) storeapi.Slice {
		from := rng.IntN(5000)
		key := func(n int) []byte { return binary.BigEndian.AppendUint16(nil, uint16(n)) }
		return storeapi.Slice{Start: key(from), End: key(from + 1 + rng.IntN(width))}
	}
	var tree *Tree
	var list []row.RangeDeletion
	for i := range 500 {
		s := span(10)
		r := row.RangeDeletion{Start: s.Start, End: s.End, Timestamp: int64(1 + i*7%500)}
		tree, list = tree.With(r, &Cost{}), row.MergeRanges(list, []row.RangeDeletion{r})
		got := NewClipper(rng.Int64N(100), rng.IntN(200), i%2 == 0)
		want, read := got, span(3000)
		got.TakeTree(tree, read, &Cost{})
		want.TakeList(list, read)
		if got.omitted.count != want.omitted.count || got.omitted.sum != want.omitted.sum || !reflect.DeepEqual(got.Kept, want.Kept) {
			t.Fatalf("after %d tombstones, the tree gives %+v, and the list %+v", i+1, got, want)
		}
	}
}

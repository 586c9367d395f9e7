package zones

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestExpiryHistogramIsBoundedAndNeverEarly(t *testing.T) {
	var h Expiries
	for _, n := range rand.New(rand.NewPCG(1, 2)).Perm(1000) {
		h.add(expiryBucket{int64(n + 1), 1})
	}
	for now := range int64(1001) {
		if got := h.upTo(now); got > now || got < now-100 || len(h) > maxExpiryBuckets {
			t.Fatalf("%d bytes at %d, in %d buckets", got, now, len(h))
		}
	}
}

func TestBytesOfZones(t *testing.T) {
	z := zone{From: []byte{0, 0, 0, 1}, Garbage: 30}
	z.Count = Count{
		storeapi.Census{Rows: 1, Bytes: 2, Waiting: 3, DeadBytes: 4, Due: 5, Newest: 6, NewestDue: 7, Freed: 0},
		8, 9, 10, 11, 12, 13, 14, 15, Expiries{{16, 17}}, 18, 1,
		ranking{{Token: 19, Key: []byte("k"), Value: 20}}, nil,
	}
	z.Since = changes{true, false, 21, 22, 23, 24, 25, 26, 27, Expiries{{28, 29}}}
	saved := &Saved{[]row.ColumnID{2}, row.Hidden{3: 4}, []*zone{&z}}
	const want = "019391028103049194c404000000019e98010203040506070008090a0b0c0d0e0f9192101112cb3ff0000000000000" +
		"919313c4016b14c09ac3c215161718191a1b91921c1d1e"
	if got := saved.encode(); fmt.Sprintf("%x", got) != want || !reflect.DeepEqual(Decode(got), saved) {
		t.Errorf("got %x, which decodes as %+v", got, Decode(got))
	}
}

func TestAWholeTableIsCompactedInPieces(t *testing.T) {
	var groups []Group
	for i := range byte(5) {
		groups = append(groups, Group{Lower: []byte{i}, Upper: []byte{i + 1}, Bytes: maxJoinedBytes / 2, Garbage: maxJoinedBytes})
	}
	var bounds []byte
	for _, g := range Worthwhile(groups, false, 1<<20) {
		bounds = slices.Concat(bounds, g.Lower, g.Upper)
	}
	if want := []byte{0, 2, 2, 4, 4, 5}; !slices.Equal(bounds, want) {
		t.Errorf("the pieces have the bounds %v, want %v", bounds, want)
	}
}

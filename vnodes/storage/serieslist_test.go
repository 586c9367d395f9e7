package storage

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// hostKey is the key {'host': n}.
func hostKey(n int) string {
	key := binary.BigEndian.AppendUint32(nil, 1)
	for _, text := range []string{"host", fmt.Sprint(n)} {
		key = append(binary.BigEndian.AppendUint32(key, uint32(len(text))), text...)
	}
	return string(key)
}

// Series lie in the head, in small chunks and in the full chunks of several windows, before and after the list is made.
func TestReadsByTagsEqualFilteredReads(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for seed := range uint64(20) {
		mix, d := rand.New(rand.NewPCG(seed, 1)), gauges()
		e := openSeriesTest(t, disk.Crashable(), d, 0)
		for range 60 {
			from := mix.Int64N(5*d.Window) + 30*d.Window*int64(seed%2) // in one period, or in two
			switch key := hostKey(mix.IntN(60)); mix.IntN(12) {
			case 0, 1, 2:
				check(t, e.series.Pack(context.Background(), e.series.All()[seriesTable], mix.IntN(2) == 0))
			case 3:
				apply(t, e, headerMutation(seriesTable, key, row.Header{Deletion: 1 + mix.Int64N(1000)}))
			case 4:
				if mix.IntN(3) == 0 {
					d.Cutoff = max(d.Cutoff, (from/d.Window-2)*d.Window)
					check(t, e.DefineSeries(map[row.StorageID]series.Definition{seriesTable: d}))
				}
			case 5, 6:
				compareByTags(t, e, mix, from)
			default:
				check(t, applySeries(e, points(from, from+3+20*mix.Int64N(2), key, hostKey(mix.IntN(60)))))
			}
		}
		if compareByTags(t, e, mix, 0); !e.series.All()[seriesTable].IsListed() {
			t.Error("no list was made")
		}
		check(t, e.Close())
	}
}

func compareByTags(t *testing.T, e *Engine, mix *rand.Rand, from int64) {
	t.Helper()
	d := gauges()
	keys := must(keyfilter.New([]keyfilter.Term{
		{Op: keyfilter.Matches, Name: "host", Value: fmt.Sprintf(".*[%d-9]", mix.IntN(10))},
		{Op: keyfilter.Matches, Name: "host", Value: fmt.Sprintf("(1|2|3|%d|%d)", mix.IntN(60), mix.IntN(60))},
		{Op: keyfilter.Equal, Name: "host", Value: fmt.Sprint(mix.IntN(60))},
	}[mix.IntN(3)]))
	spec := storeapi.ReadSpec{Storage: seriesTable, Range: everything, Now: testNow, RowLimit: mix.IntN(5)}
	if mix.IntN(3) > 0 {
		spec.Slices = []storeapi.Slice{{Start: d.AppendTime(nil, from), End: d.AppendTime(nil, from+d.Window)}}
	}
	if mix.IntN(3) == 0 {
		spec.Range = vnodes.Range{Start: -vnodes.Token(mix.Int64()), End: vnodes.Token(mix.Int64())}
	}
	want := values(slices.DeleteFunc(readAll(t, e, spec), func(r readRow) bool { return !keys.Passes([]byte(r.key)) }))
	spec.Keys = keys
	if got := values(readAll(t, e, spec)); !slices.Equal(got, want) {
		t.Fatalf("by tags %q\nfiltered %q", got, want)
	}
}

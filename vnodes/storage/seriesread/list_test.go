package seriesread_test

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
	"github.com/nodedb/nodedb/vnodes/storage"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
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
		mix, d := rand.New(rand.NewPCG(seed, 1)), Gauges()
		e := OpenSeriesTest(t, disk.Crashable(), d, 0)
		for range 60 {
			from := mix.Int64N(5*d.Window) + 30*d.Window*int64(seed%2) // in one period, or in two
			switch key := hostKey(mix.IntN(60)); mix.IntN(12) {
			case 0, 1, 2:
				Check(t, e.Series.Pack(context.Background(), e.Series.All()[SeriesTable], mix.IntN(2) == 0))
			case 3:
				Apply(t, e, HeaderMutation(SeriesTable, key, row.Header{Deletion: 1 + mix.Int64N(1000)}))
			case 4:
				if mix.IntN(3) == 0 {
					d.Cutoff = max(d.Cutoff, (from/d.Window-2)*d.Window)
					Check(t, e.DefineSeries(map[row.StorageID]series.Definition{SeriesTable: d}))
				}
			case 5, 6:
				compareByTags(t, e, mix, from)
			default:
				Check(t, ApplySeries(e, Points(from, from+3+20*mix.Int64N(2), key, hostKey(mix.IntN(60)))))
			}
		}
		if compareByTags(t, e, mix, 0); !e.Series.All()[SeriesTable].IsListed() {
			t.Error("no list was made")
		}
		Check(t, e.Close())
	}
}

func compareByTags(t *testing.T, e *storage.Engine, mix *rand.Rand, from int64) {
	t.Helper()
	d := Gauges()
	keys := Must(keyfilter.New([]keyfilter.Term{
		{Op: keyfilter.Matches, Name: "host", Value: fmt.Sprintf(".*[%d-9]", mix.IntN(10))},
		{Op: keyfilter.Matches, Name: "host", Value: fmt.Sprintf("(1|2|3|%d|%d)", mix.IntN(60), mix.IntN(60))},
		{Op: keyfilter.Equal, Name: "host", Value: fmt.Sprint(mix.IntN(60))},
	}[mix.IntN(3)]))
	spec := storeapi.ReadSpec{Storage: SeriesTable, Range: Everything, Now: TestNow, RowLimit: mix.IntN(5)}
	if mix.IntN(3) > 0 {
		spec.Slices = []storeapi.Slice{{Start: d.AppendTime(nil, from), End: d.AppendTime(nil, from+d.Window)}}
	}
	if mix.IntN(3) == 0 {
		spec.Range = vnodes.Range{Start: -vnodes.Token(mix.Int64()), End: vnodes.Token(mix.Int64())}
	}
	want := Values(slices.DeleteFunc(ReadAll(t, e, spec), func(r ReadRow) bool { return !keys.Passes([]byte(r.Key)) }))
	spec.Keys = keys
	if got := Values(ReadAll(t, e, spec)); !slices.Equal(got, want) {
		t.Fatalf("by tags %q\nfiltered %q", got, want)
	}
}

package core_test

import (
	"bytes"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A repair reads thousands of short intervals of a series. Each must decode its own rows, and not the series' first chunk.
func TestAnIntervalOfASeriesDecodesOnlyItsRows(t *testing.T) {
	d, key := Gauges(), []byte("a")
	e := OpenSeriesTest(t, disk.Crashable(), d, 0)
	defer func() { Check(t, e.Close()) }()
	Check(t, ApplySeries(e, Points(0, 5000, "a")))
	Check(t, e.CompactTable(t.Context(), SeriesTable))
	at := func(time int64) *row.Position {
		return &row.Position{Token: TokenOf(key), Key: key, Clustering: d.AppendTime(nil, time)}
	}
	spec := storeapi.ReadSpec{Storage: SeriesTable, Range: Everything, After: at(3100), Local: storeapi.LocalOptions{Until: at(3116)}}
	lower, upper := keys.AppendRangeBounds(nil, nil, SeriesTable, Everything)
	var c core.SeriesCursor
	Check(t, c.Open(t.Context(), e.DB, Must(e.Tables.Load().Find(SeriesTable)), &spec, upper))
	if !c.SeekGE(lower) || !c.Next() || len(c.Rows()) != 17 || !bytes.Equal(c.Rows()[0].Clustering, spec.After.Clustering) {
		t.Errorf("%d rows are decoded, from %x on", len(c.Rows()), c.Key())
	}
	Check(t, c.Close())
	if n := len(Values(ReadAll(t, e, spec))); n != 16 {
		t.Errorf("the interval has %d rows", n)
	}
}

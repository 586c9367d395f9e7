package storage

import (
	"bytes"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A repair reads thousands of short intervals of a series. Each must decode its own rows, and not the series' first chunk.
func TestAnIntervalOfASeriesDecodesOnlyItsRows(t *testing.T) {
	d, key := gauges(), []byte("a")
	e := openSeriesTest(t, disk.Crashable(), d, 0)
	defer func() { check(t, e.Close()) }()
	check(t, applySeries(e, points(0, 5000, "a")))
	check(t, e.CompactTable(t.Context(), seriesTable))
	at := func(time int64) *row.Position {
		return &row.Position{Token: tokenOf(key), Key: key, Clustering: d.AppendTime(nil, time)}
	}
	spec := storeapi.ReadSpec{Storage: seriesTable, Range: everything, After: at(3100), Local: storeapi.LocalOptions{Until: at(3116)}}
	lower, upper := keys.AppendRangeBounds(nil, nil, seriesTable, everything)
	var c seriesCursor
	check(t, c.open(t.Context(), e.db, must(e.tables.Load().find(seriesTable)), &spec, upper))
	if !c.seekGE(lower) || !c.next() || len(c.rows) != 17 || !bytes.Equal(c.rows[0].Clustering, spec.After.Clustering) {
		t.Errorf("%d rows are decoded, from %x on", len(c.rows), c.key())
	}
	check(t, c.close())
	if n := len(values(readAll(t, e, spec))); n != 16 {
		t.Errorf("the interval has %d rows", n)
	}
}

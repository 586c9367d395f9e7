package storetest

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

const SeriesTable = row.StorageID(5)

func OpenSeriesTest(tb testing.TB, fs disk.FS, d series.Definition, headBytes int64) *storage.Engine {
	tb.Helper()
	e, err := storage.Open(core.Options{
		FS: fs, Dir: "data", CacheBytes: 8 << 20, HeadBytes: headBytes,
		Fatal: func(err error) { tb.Errorf("fatal: %v", err) },
	})
	Check(tb, err)
	Check(tb, e.DefineSeries(map[row.StorageID]series.Definition{SeriesTable: d}))
	e.AllowSeriesFormat4()
	Check(tb, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.OnDisk, SeriesTable: core.OnDisk}, 10))
	return e
}

func ApplySeries(e *storage.Engine, batches ...series.Batch) error {
	done := make(chan error, 1)
	e.ApplySeries(batches, func(err error) { done <- err })
	return <-done
}

func EachSeriesEntry(tb testing.TB, e *storage.Engine, f func(key, value []byte)) {
	it := Must(e.DB.NewIter(nil))
	lower, upper := keys.TableSpan(SeriesTable)
	it.SetBounds(lower, upper)
	for ok := it.First(); ok; ok = it.Next() {
		f(it.Key(), it.Value())
	}
	Check(tb, it.Close())
}

// Gauges is a table of bigints, with windows of 10,000 ticks.
func Gauges() series.Definition {
	d := series.Definition{Window: 10_000, Cutoff: series.NoCutoff}
	d.Time, d.Columns = types.Bigint, map[row.ColumnID]types.Kind{}
	for id := range row.ColumnID(10) {
		d.Columns[id+1] = types.Bigint
	}
	return d
}

// Points has the times [from, to) of some series. A point's value and write time follow from its time.
func Points(from, to int64, keys ...string) series.Batch {
	d, shape := Gauges(), series.NewPointShape([]row.ColumnID{1})
	var w series.BatchWriter
	w.Reset(SeriesTable)
	for _, key := range keys {
		w.Series(TokenOf([]byte(key)), []byte(key), nil)
		for time := from; time < to; time++ {
			w.Point(d.AppendTime(nil, time), &shape, 1+time*time%1000, []uint64{uint64(time)})
		}
	}
	return w.Batch
}

func CountPoints(tb testing.TB, e *storage.Engine) int {
	return len(Values(ReadAll(tb, e, storeapi.ReadSpec{Storage: SeriesTable, Range: Everything})))
}

package seriesstore

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/types"
)

const seriesTable = row.StorageID(5)

var errPackStopped = errors.New("the test stops the pack")

// testStore implements Store on Pebble alone. The methods that no test needs are missing.
type testStore struct {
	Store
	db     *pebble.DB
	series Tables
	jobs   *background.Runner
}

func (*testStore) Enter() error                        { return nil }
func (*testStore) Leave()                              {}
func (*testStore) UnlessEnding(err error) error        { return err }
func (*testStore) ReadError(_ string, err error) error { return err }
func (*testStore) Verdict(err error) error             { return err }
func (*testStore) AdmitSpace() error                   { return nil }
func (*testStore) RequireFormat4() error               { return nil }
func (*testStore) Knows(row.StorageID) bool            { return true }
func (*testStore) Packed(row.StorageID)                {}
func (e *testStore) DB() *pebble.DB                    { return e.db }

func (e *testStore) Commit(_ row.StorageID, b *pebble.Batch, mu sync.Locker, then func()) error {
	mu.Lock()
	defer mu.Unlock()
	defer then()
	return e.db.Apply(b, pebble.NoSync)
}

func (e *testStore) Close() error {
	e.jobs.Stop()
	e.jobs.Wait()
	return errors.Join(e.db.LogData(nil, pebble.Sync), e.db.Close())
}

// openSeriesTest opens a store with one table. If headBytes is 0, the heads have room for any test.
func openSeriesTest(tb testing.TB, fs vfs.FS, d series.Definition, headBytes int64) *testStore {
	e := &testStore{jobs: (*background.Runner)(nil).Child()}
	e.db = must(pebble.Open("data", &pebble.Options{FS: fs, Comparer: keys.Comparer, Merger: keys.Merger}))
	e.series.Init(Options{
		Store: e, Jobs: e.jobs, Logger: slog.Default(), Closing: new(atomic.Bool), HeadBytes: cmp.Or(headBytes, 1<<30),
	})
	if value, closer, err := e.db.Get(DefinitionKey(seriesTable)); err == nil {
		check(tb, errors.Join(e.series.Restore(DefinitionPrefix+"\x00\x00\x00\x05", value), closer.Close(), e.series.Replay()))
	}
	check(tb, e.series.Define(seriesTable, d, nil))
	e.series.AllowFormat4()
	e.series.Start()
	return e
}

// applySeries writes a batch in the steps that the engine takes.
func applySeries(e *testStore, b series.Batch) error {
	if err := e.series.AwaitHeadRoom(); err != nil {
		return err
	}
	s := e.series.All()[seriesTable]
	s.Lock()
	defer s.Unlock()
	defer e.series.AddWrite(s, &b)
	return e.db.Set(AppendLogKey(nil, s.id, s.NextSequence()), b.AppendEntry(nil), pebble.NoSync)
}

// walk begins a walk over all rows. filter may be nil.
func (e *testStore) walk(filter *keyfilter.Filter) *Walk {
	s := e.series.All()[seriesTable]
	return must(NewWalk(context.Background(), e.db, s, new(atomic.Bool), series.Span{}, filter, vnodes.MaxToken))
}

// count takes a walk to its end.
func count(w *Walk) (found, pieces, rows int) {
	for ok := w.SeekSeries(series.Name{Token: vnodes.MinToken}); ok; ok = w.NextSeries() {
		found++
		w.BeginRows(series.Span{}, false, false)
		for p := w.Next(); len(p.Rows) > 0; p = w.Next() {
			pieces, rows = pieces+1, rows+len(p.Rows)
		}
	}
	return found, pieces, rows
}

func countPoints(tb testing.TB, e *testStore) int {
	w := e.walk(nil)
	_, _, rows := count(w)
	check(tb, w.Close())
	return rows
}

func eachSeriesEntry(tb testing.TB, e *testStore, f func(key, value []byte)) {
	it := must(e.db.NewIter(nil))
	lower, upper := keys.TableSpan(seriesTable)
	it.SetBounds(lower, upper)
	for ok := it.First(); ok; ok = it.Next() {
		f(it.Key(), it.Value())
	}
	check(tb, it.Close())
}

// gauges is a table of bigints, with windows of 10,000 ticks.
func gauges() series.Definition {
	d := series.Definition{Window: 10_000, Cutoff: series.NoCutoff}
	d.Time, d.Columns = types.Bigint, map[row.ColumnID]types.Kind{}
	for id := range row.ColumnID(10) {
		d.Columns[id+1] = types.Bigint
	}
	return d
}

// points has the times [from, to) of some series. A point's value and write time follow from its time.
func points(from, to int64, keys ...string) series.Batch {
	d, shape := gauges(), series.NewPointShape([]row.ColumnID{1})
	var w series.BatchWriter
	w.Reset(seriesTable)
	for _, key := range keys {
		w.Series(tokenOf([]byte(key)), []byte(key), nil)
		for time := from; time < to; time++ {
			w.Point(d.AppendTime(nil, time), &shape, 1+time*time%1000, []uint64{uint64(time)})
		}
	}
	return w.Batch
}

// tokenOf gives keys few tokens, so that several share one.
func tokenOf(key []byte) vnodes.Token {
	h := uint64(14695981039346656037)
	for _, b := range key {
		h = (h ^ uint64(b)) * 1099511628211
	}
	return vnodes.Token(h%16)*1e18 - 8e18
}

func check(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

package storage

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// pastExpiry purges what expiredTable has.
var pastExpiry = row.Purge{Horizon: 100e6}

// spread is a write of row n of a table with ten rows a partition, in the order of their keys.
func spread(n int, c row.Cell) row.Mutation {
	var b row.Builder
	b.Add(c)
	m := rowMutation(testTable, uint32Key(n/10), uint32Key(n%10), b.Append(nil))
	m.Token = vnodes.Token(n / 10)
	return m
}

func fresh(n int) row.Mutation {
	return spread(n, row.Cell{Column: 2, Timestamp: 200e6, Value: []byte("new")})
}

// expiredTable has rows that don't compress and have all expired, in files of the last level.
func expiredTable(tb testing.TB, rows, size int) *Engine {
	e := openTest(tb, disk.Crashable(), func(o *Options) { o.RowBytes = 1 << 20 })
	tb.Cleanup(func() { check(tb, e.Close()) })
	value, random := make([]byte, size), rand.NewChaCha8([32]byte{})
	var ms []row.Mutation
	for n := range rows {
		must(random.Read(value))
		if ms = append(ms, spread(n, row.Cell{Column: 1, Timestamp: 1, Expiry: 50, TTL: 50, Value: value})); len(ms) == 1000 || n == rows-1 {
			apply(tb, e, ms...)
			ms = nil
		}
	}
	lower, upper := keys.TableSpan(testTable)
	check(tb, e.db.Compact(tb.Context(), lower, upper, false))
	return e
}

// rowByRow keeps sweeps from looking for runs.
func rowByRow(e *Engine) { e.table(testTable).run.Store(&runWatch{}) }

// work is what the store has written to its log and files, and read for compactions, in bytes.
func work(e *Engine) (written, read uint64) {
	m := e.db.Metrics()
	for _, level := range m.Levels {
		written, read = written+level.TableBytesFlushed+level.TableBytesCompacted, read+level.TableBytesRead
	}
	return written + m.WAL.BytesIn, read
}

func TestExpiredFilesAreDroppedWhole(t *testing.T) {
	testscale.Require(t, testscale.CI)
	synctest.Test(t, func(t *testing.T) {
		var written, read [2]uint64
		for i, prepare := range []func(*Engine){rowByRow, func(*Engine) {}} {
			e := expiredTable(t, 60_000, 200)
			prepare(e)
			w, r := work(e)
			census := must(e.Sweep(t.Context(), testTable, pastExpiry, pastExpiry.Horizon, row.Never, unpaced))
			written[i], read[i] = work(e)
			written[i], read[i] = written[i]-w, read[i]-r
			if size := must(e.Size(testTable, everything)); size > 10_000 || stored(t, e, testTable) > 0 || census.Freed < 12e6 || census.Freed > 16e6 {
				t.Errorf("%d bytes are left: %+v", size, census)
			}
		}
		t.Logf("row by row, and by runs: %d bytes written, %d read by compactions", written, read)
		if written[1] > written[0]/100 || read[1] > read[0]/100 {
			t.Error("files were not dropped whole")
		}
	})
}

func BenchmarkSweepExpired(b *testing.B) {
	for name, prepare := range map[string]func(*Engine){"rows": rowByRow, "runs": func(*Engine) {}} {
		b.Run(name, func(b *testing.B) {
			e := expiredTable(b, b.N, 100)
			prepare(e)
			b.ResetTimer()
			must(e.Sweep(b.Context(), testTable, pastExpiry, pastExpiry.Horizon, row.Never, unpaced))
		})
	}
}

// once has f called at the first hit of sweepLooked, which is that of the run at the table's beginning.
func once(t *testing.T, f func() error) {
	var done atomic.Bool
	t.Cleanup(must(fault.Enable(sweepLooked.Name(), func() error {
		if done.Swap(true) {
			return nil
		}
		return f()
	})))
}

func live(t *testing.T, e *Engine) []string {
	return liveCells(readAll(t, e, storeapi.ReadSpec{Storage: testTable, Range: everything}), nil)
}

func TestRunSparesWhatComesMeanwhile(t *testing.T) {
	ingested := func(e *Engine, m row.Mutation) error {
		in := e.NewIngest(testTable, everything, 0)
		return errors.Join(in.Add(must(e.AppendSortedFile(context.Background(), nil, []row.Mutation{m}))), in.Commit())
	}
	for name, bring := range map[string]func(*Engine, row.Mutation) error{"written": func(e *Engine, m row.Mutation) error { return applyErr(e, m) }, "ingested": ingested} {
		for _, n := range []int{0, 700, 1999, 5000} {
			t.Run(fmt.Sprint(name, n), func(t *testing.T) {
				e := expiredTable(t, 2000, 1000)
				once(t, func() error { return bring(e, fresh(n)) })
				census := must(e.Sweep(t.Context(), testTable, pastExpiry, pastExpiry.Horizon, row.Never, unpaced))
				if got := live(t, e); len(got) != 1 || stored(t, e, testTable) != 1 || census.Freed > 2.2e6 {
					t.Errorf("%q of %d keys: %+v", got, stored(t, e, testTable), census)
				}
				// A row that is written during a sweep may count twice until the next one.
				if census = must(e.Sweep(t.Context(), testTable, pastExpiry, pastExpiry.Horizon, row.Never, unpaced)); census.Rows != 1 {
					t.Errorf("the next sweep counts %+v", census)
				}
			})
		}
	}
}

func TestRunEndsAtHeaders(t *testing.T) {
	e := expiredTable(t, 2000, 1000)
	m := headerMutation(testTable, uint32Key(100), row.Header{Deletion: 300e6})
	m.Token = 100
	apply(t, e, m)
	must(e.Sweep(t.Context(), testTable, pastExpiry, pastExpiry.Horizon, row.Never, unpaced))
	apply(t, e, fresh(1000), fresh(1010))
	if got := live(t, e); len(got) != 1 {
		t.Errorf("want the row beside the deleted partition alone: %q", got)
	}
}

// The deletion of a partition covers none of the next one's rows.
func TestRunEndsWithItsPartition(t *testing.T) {
	e := deletedPartition(t, 1000)
	next := insert(testTable, "next", "c", 1, "v")
	next.Token = vnodes.MaxToken
	apply(t, e, next)
	must(e.Sweep(t.Context(), testTable, row.Purge{Horizon: 2}, 2, row.Never, unpaced))
	if got := live(t, e); len(got) != 2 || stored(t, e, testTable) != 1 {
		t.Errorf("%q of %d keys", got, stored(t, e, testTable))
	}
}

func TestRunBesideTheCollapseOfALargeRow(t *testing.T) {
	e := expiredTable(t, 1000, 1000)
	defer must(fault.Enable(collapseRead.Name(), func() error {
		must(e.Sweep(t.Context(), testTable, pastExpiry, pastExpiry.Horizon, row.Never, unpaced))
		return nil
	}))()
	m := fresh(500)
	check(t, e.lookAtKey(&hotKey{step: collapseLarge, key: append(append(keys.AppendPrefix(nil, testTable, m.Token, m.Key), keys.MarkerRow), m.Rows[0].Clustering...)}))
	if n := stored(t, e, testTable); n > 0 {
		t.Errorf("%d keys are back", n)
	}
}

// Writers race with the sweep, a few writes for each of its steps, so that runs are both deleted and cut.
func TestRunsBesideWriters(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const rows = 20_000
	e := expiredTable(t, rows, 1000)
	turns, written := make(chan struct{}, 4), [4][]int{}
	var writers sync.WaitGroup
	for w := range written {
		writers.Go(func() {
			r := rand.New(rand.NewPCG(uint64(w), 0))
			for range turns {
				written[w] = append(written[w], r.IntN(rows))
				if err := applyErr(e, fresh(written[w][len(written[w])-1])); err != nil {
					t.Error(err)
				}
			}
		})
	}
	steps := 0
	_, err := e.Sweep(t.Context(), testTable, pastExpiry, pastExpiry.Horizon, row.Never, func(context.Context, int) error {
		if steps++; steps%8 == 0 {
			turns <- struct{}{}
		}
		return nil
	})
	close(turns)
	writers.Wait()
	check(t, err)
	want := len(slices.Compact(slices.Sorted(slices.Values(slices.Concat(written[:]...)))))
	if got := len(live(t, e)); got != want || want < 20 || stored(t, e, testTable) != want {
		t.Errorf("%d rows of %d keys, want %d", got, stored(t, e, testTable), want)
	}
}

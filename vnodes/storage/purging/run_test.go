package purging_test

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
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/purging"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/stripes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// rowByRow keeps sweeps from looking for runs.
func rowByRow(e *storage.Engine) { e.Table(TestTable).Run.Store(&stripes.RunWatch{}) }

// work is what the store has written to its log and files, and read for compactions, in bytes.
func work(e *storage.Engine) (written, read uint64) {
	m := e.DB.Metrics()
	for _, level := range m.Levels {
		written, read = written+level.TableBytesFlushed+level.TableBytesCompacted, read+level.TableBytesRead
	}
	return written + m.WAL.BytesIn, read
}

func TestExpiredFilesAreDroppedWhole(t *testing.T) {
	testscale.Require(t, testscale.CI)
	synctest.Test(t, func(t *testing.T) {
		var written, read [2]uint64
		for i, prepare := range []func(*storage.Engine){rowByRow, func(*storage.Engine) {}} {
			e := ExpiredTable(t, 60_000, 200)
			prepare(e)
			w, r := work(e)
			census := Must(e.Sweep(t.Context(), TestTable, PastExpiry, PastExpiry.Horizon, row.Never, Unpaced))
			written[i], read[i] = work(e)
			written[i], read[i] = written[i]-w, read[i]-r
			if size := Must(e.Size(TestTable, Everything)); size > 10_000 || Stored(t, e, TestTable) > 0 || census.Freed < 12e6 || census.Freed > 16e6 {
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
	for name, prepare := range map[string]func(*storage.Engine){"rows": rowByRow, "runs": func(*storage.Engine) {}} {
		b.Run(name, func(b *testing.B) {
			e := ExpiredTable(b, b.N, 100)
			prepare(e)
			b.ResetTimer()
			Must(e.Sweep(b.Context(), TestTable, PastExpiry, PastExpiry.Horizon, row.Never, Unpaced))
		})
	}
}

// once has f called at the first hit of sweepLooked, which is that of the run at the table's beginning.
func once(t *testing.T, f func() error) {
	var done atomic.Bool
	t.Cleanup(Must(fault.Enable(purging.SweepLooked.Name(), func() error {
		if done.Swap(true) {
			return nil
		}
		return f()
	})))
}

func live(t *testing.T, e *storage.Engine) []string {
	return liveCells(ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything}), nil)
}

func TestRunSparesWhatComesMeanwhile(t *testing.T) {
	ingested := func(e *storage.Engine, m row.Mutation) error {
		in := e.NewIngest(TestTable, Everything, 0)
		return errors.Join(in.Add(Must(e.AppendSortedFile(context.Background(), nil, []row.Mutation{m}))), in.Commit())
	}
	for name, bring := range map[string]func(*storage.Engine, row.Mutation) error{"written": func(e *storage.Engine, m row.Mutation) error { return ApplyErr(e, m) }, "ingested": ingested} {
		for _, n := range []int{0, 700, 1999, 5000} {
			t.Run(fmt.Sprint(name, n), func(t *testing.T) {
				e := ExpiredTable(t, 2000, 1000)
				once(t, func() error { return bring(e, Fresh(n)) })
				census := Must(e.Sweep(t.Context(), TestTable, PastExpiry, PastExpiry.Horizon, row.Never, Unpaced))
				if got := live(t, e); len(got) != 1 || Stored(t, e, TestTable) != 1 || census.Freed > 2.2e6 {
					t.Errorf("%q of %d keys: %+v", got, Stored(t, e, TestTable), census)
				}
				// A row that is written during a sweep may count twice until the next one.
				if census = Must(e.Sweep(t.Context(), TestTable, PastExpiry, PastExpiry.Horizon, row.Never, Unpaced)); census.Rows != 1 {
					t.Errorf("the next sweep counts %+v", census)
				}
			})
		}
	}
}

func TestRunEndsAtHeaders(t *testing.T) {
	e := ExpiredTable(t, 2000, 1000)
	m := HeaderMutation(TestTable, Uint32Key(100), row.Header{Deletion: 300e6})
	m.Token = 100
	Apply(t, e, m)
	Must(e.Sweep(t.Context(), TestTable, PastExpiry, PastExpiry.Horizon, row.Never, Unpaced))
	Apply(t, e, Fresh(1000), Fresh(1010))
	if got := live(t, e); len(got) != 1 {
		t.Errorf("want the row beside the deleted partition alone: %q", got)
	}
}

// The deletion of a partition covers none of the next one's rows.
func TestRunEndsWithItsPartition(t *testing.T) {
	e := DeletedPartition(t, 1000)
	next := Insert(TestTable, "next", "c", 1, "v")
	next.Token = vnodes.MaxToken
	Apply(t, e, next)
	Must(e.Sweep(t.Context(), TestTable, row.Purge{Horizon: 2}, 2, row.Never, Unpaced))
	if got := live(t, e); len(got) != 2 || Stored(t, e, TestTable) != 1 {
		t.Errorf("%q of %d keys", got, Stored(t, e, TestTable))
	}
}

// Writers race with the sweep, a few writes for each of its steps, so that runs are both deleted and cut.
func TestRunsBesideWriters(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const rows = 20_000
	e := ExpiredTable(t, rows, 1000)
	turns, written := make(chan struct{}, 4), [4][]int{}
	var writers sync.WaitGroup
	for w := range written {
		writers.Go(func() {
			r := rand.New(rand.NewPCG(uint64(w), 0))
			for range turns {
				written[w] = append(written[w], r.IntN(rows))
				if err := ApplyErr(e, Fresh(written[w][len(written[w])-1])); err != nil {
					t.Error(err)
				}
			}
		})
	}
	steps := 0
	_, err := e.Sweep(t.Context(), TestTable, PastExpiry, PastExpiry.Horizon, row.Never, func(context.Context, int) error {
		if steps++; steps%8 == 0 {
			turns <- struct{}{}
		}
		return nil
	})
	close(turns)
	writers.Wait()
	Check(t, err)
	want := len(slices.Compact(slices.Sorted(slices.Values(slices.Concat(written[:]...)))))
	if got := len(live(t, e)); got != want || want < 20 || Stored(t, e, TestTable) != want {
		t.Errorf("%d rows of %d keys, want %d", got, Stored(t, e, TestTable), want)
	}
}

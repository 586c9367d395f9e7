package core_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/deadrun"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// jobQueue has numbered rows: in one partition, or each in its own as in an ordered table.
type jobQueue struct {
	t                    *testing.T
	e                    *storage.Engine
	partitions, backward bool
}

func newJobQueue(t *testing.T) *jobQueue {
	// The cache has room for the Bloom filters of a million rows.
	e := OpenTest(t, disk.Crashable(), func(o *core.Options) { o.CacheBytes = 256 << 20 })
	t.Cleanup(func() { Check(t, e.Close()) })
	e.Hide(TestTable, row.Purge{Horizon: row.NoDeletion})
	return &jobQueue{t: t, e: e}
}

func (q *jobQueue) number(i int) int {
	if q.backward {
		return 1<<30 - i
	}
	return i
}

// job returns a mutation of one row.
func (q *jobQueue) job(kind string, i int, ts int64) row.Mutation {
	key, clustering := "q", Uint32Key(q.number(i))
	if q.partitions {
		key, clustering = clustering, ""
	}
	var b row.Builder
	switch kind {
	case "live":
		b.Add(row.Cell{Column: 1, Timestamp: ts, Value: []byte(Uint32Key(q.number(i)))})
	case "expired":
		b.Add(row.Cell{Column: 1, Timestamp: ts, Value: []byte("v"), Expiry: TestNow, TTL: 1})
	default:
		b.Delete(ts)
	}
	m := RowMutation(TestTable, key, clustering, b.Append(nil))
	if kind == "covered" {
		h := row.Header{Deletion: ts}
		if !q.partitions { // all rows up to this one
			a, z := q.number(0), q.number(i)
			all := row.RangeDeletion{Start: []byte(Uint32Key(min(a, z))), End: []byte(Uint32Key(max(a, z) + 1)), Timestamp: ts}
			h = row.Header{Deletion: row.NoDeletion, Ranges: []row.RangeDeletion{all}}
		}
		m = HeaderMutation(TestTable, key, h)
	}
	if q.partitions {
		m.Token = vnodes.Token(q.number(i) / 2)
	}
	return m
}

func (q *jobQueue) write(kind string, from, to int, ts int64) {
	if kind == "covered" && !q.partitions {
		from = to - 1
	}
	var ms []row.Mutation
	for i := from; i < to; i++ {
		if ms = append(ms, q.job(kind, i, ts)); len(ms) == 4096 || i == to-1 {
			Apply(q.t, q.e, ms...)
			ms = nil
		}
	}
}

func (q *jobQueue) head(rows int) storeapi.ReadSpec {
	spec := Partition(TestTable, "q")
	if spec.Reverse = q.backward; q.partitions {
		spec = storeapi.ReadSpec{Storage: TestTable, Range: Everything, Within: &storeapi.Within{Descending: q.backward}, Now: TestNow}
	}
	spec.OmitDead, spec.RowLimit = storeapi.AllDead, rows
	return spec
}

// warm has the table get runs, and learn them.
func (q *jobQueue) warm() {
	for range 2 {
		ReadAll(q.t, q.e, q.head(0))
	}
}

// wantFirst checks the first live row of one page.
func (q *jobQueue) wantFirst(i int, page []byte) {
	q.t.Helper()
	if c, _ := Must(row.FirstRow(page)).Find(1); string(c.Value) != Uint32Key(q.number(i)) {
		q.t.Fatalf("the first row is %x, want %x", c.Value, q.number(i))
	}
}

func (q *jobQueue) read(spec storeapi.ReadSpec) []byte {
	return Must(q.e.Read(q.t.Context(), &spec, nil))
}

// costs returns Pebble's steps for point reads, slices and the head, while a queue with some dead rows is consumed.
func (q *jobQueue) costs(kind string, dead int) (steps [3]uint64) {
	const rounds = 64
	q.write("live", 0, dead, 1)
	q.write(kind, 0, dead, 2)
	if kind == "swept" { // as a sweep removes rows one by one. The snapshot keeps Pebble's tombstones from compactions
		snapshot := q.e.NewSnapshot()
		defer func() { _ = snapshot.Close() }()
		b := q.e.DB.NewBatch()
		for i := range dead {
			m := q.job("live", i, 1)
			Check(q.t, b.Delete(slices.Concat(keys.AppendPrefix(nil, TestTable, m.Token, m.Key), []byte{keys.MarkerRow}, m.Rows[0].Clustering), nil))
		}
		Check(q.t, b.Commit(nil))
	}
	q.write("live", dead, dead+20, 1)
	q.warm()
	for i := dead; i < dead+rounds; i++ {
		m := q.job("live", i, 1)
		at := m.Rows[0].Clustering
		point := storeapi.ReadSpec{Storage: TestTable, Token: m.Token, Key: m.Key, Slices: []storeapi.Slice{{Start: at, End: slices.Concat(at, []byte{0})}}}
		for j, spec := range []storeapi.ReadSpec{point, q.head(10), q.head(1)} {
			before := q.e.Counts.Steps.Load()
			q.wantFirst(i, q.read(spec))
			steps[j] += q.e.Counts.Steps.Load() - before
		}
		Apply(q.t, q.e, q.job(kind, i, int64(3+i)), q.job("live", i+20, 1))
		synctest.Wait() // a hot header is collapsed in the background
	}
	return steps
}

// manyDeletions is compared with 1,000.
func manyDeletions() int { return testscale.Count(5000, 10_000, 1_000_000) }

func TestReadsCostTheSameAfterManyDeletions(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, kind := range []string{"deleted", "expired", "covered", "swept"} {
		for shape, name := range []string{"rows", "rows backward", "partitions", "partitions backward"} {
			t.Run(kind+" "+name, func(t *testing.T) {
				costs := func(dead int) (steps [3]uint64) {
					synctest.Test(t, func(t *testing.T) {
						q := newJobQueue(t)
						q.backward, q.partitions = shape&1 != 0, shape&2 != 0
						steps = q.costs(kind, dead)
					})
					return steps
				}
				few, many := costs(1000), costs(manyDeletions())
				t.Logf("steps of point reads, slices and heads: %v, and %v after %d deletions", few, many, manyDeletions())
				if many[0] > 2*few[0] || many[1] > 2*few[1] || many[2] > 2*few[2] || few[2] == 0 {
					t.Fail()
				}
			})
		}
	}
}

// The clock stands still, so no steps of the sweeper are counted.
func TestTheHeadOfASortedIndexStaysCheap(t *testing.T) { synctest.Test(t, headOfASortedIndex) }

func headOfASortedIndex(t *testing.T) {
	x := storeapi.Index{ID: 20, Table: TestTable, Column: 1, Term: func(dst, value []byte) []byte { return append(dst, value...) }}
	lead := storeapi.Lead{Match: &storeapi.Match{Index: x.ID}, Between: &storeapi.Between{}}
	spec := storeapi.ReadSpec{Storage: TestTable, Range: Everything, Match: lead.Match, Between: lead.Between, Now: TestNow}
	cost := func(dead int, backward bool) uint64 {
		q := newJobQueue(t)
		q.partitions, q.backward = true, backward
		Check(t, SetIndexes(q.e, x))
		q.e.Dead.Track(x.ID, q.e.Counts.Reads.Load(), q.e.Stripes.LockAll)
		q.write("live", 0, dead+1, 1)
		q.write("deleted", 0, dead, 2)
		old := q.e.NewPin(nil) // it keeps Pebble's tombstones from compactions
		defer func() { _ = old.Close() }()
		Check(t, q.e.Indexes.Audit(t.Context(), x.ID, true, func(storeapi.Audited) {})) // removes the stale entries
		var before uint64
		for range 2 {
			synctest.Wait() // The index's jobs share the counter.
			before = q.e.Counts.Steps.Load()
			first, _, _ := q.e.Indexes.Stride(lead, backward, 1)
			if n := q.e.Indexes.Entries(lead, 10); n != 1 || string(first) != Uint32Key(q.number(dead)) {
				t.Fatalf("%v entries from %x on", n, first)
			}
			q.wantFirst(dead, q.read(spec))
		}
		steps := q.e.Counts.Steps.Load() - before
		q.write("live", 500, 501, 3)
		if got := Values(ReadAll(t, q.e, spec)); len(got) != 2 {
			t.Errorf("after a write among the removed entries: %q", got)
		}
		return steps
	}
	for _, backward := range []bool{false, true} {
		if few, many := cost(1000, backward), cost(manyDeletions(), backward); many > 2*few {
			t.Errorf("backward %v: %d steps, and %d after %d updates", backward, few, many, manyDeletions())
		}
	}
}

func TestAScanReportsTheStaleEntriesThatCausedIt(t *testing.T) {
	defer Must(fault.Enable("storage/entry-looked", func() error { return storeapi.ErrDiskFull }))() // the entries stay
	q := newJobQueue(t)
	Check(t, SetIndexes(q.e, storeapi.Index{ID: 20, Table: TestTable, Column: 1, Term: func(dst, v []byte) []byte { return append(dst, v...) }}))
	q.write("live", 0, core.MaxRangeEntries, 1)
	spec := storeapi.ReadSpec{Storage: TestTable, Range: Everything, Match: &storeapi.Match{Index: 20}, Between: &storeapi.Between{}, WorkLimit: 100}
	for _, want := range []int{0, 100} {
		_, found, err := q.e.ReadWhole(t.Context(), q.e.DB, q.e.Table(TestTable), &spec, nil)
		if Check(t, err); found.Walks() || len(found.Stale()) != want {
			t.Errorf("%d stale entries, want %d; by the index: %v", len(found.Stale()), want, found.Walks())
		}
		q.write("deleted", 0, 100, 2)
	}
}

func TestAScanWaitsForTheSyncOfAnOmittedDeletion(t *testing.T) {
	q := newJobQueue(t)
	q.partitions = true
	q.write("deleted", 0, 1, 1)
	slots := []uint16{doubt.TableSlot(TestTable), doubt.SlotOf(TestTable, 0)}
	q.e.Doubt.Begin(slots, nil)
	defer q.e.Doubt.End(slots)
	if q.read(q.head(1)); q.e.Counts.Doubts().Load() != 1 {
		t.Error("the scan has not waited")
	}
}

func TestDeadRunsHideNoLiveRow(t *testing.T) {
	at := func(q *jobQueue, p storeapi.Pin) []byte { return Must(p.Read(q.t.Context(), new(q.head(1)), nil)) }
	for name, test := range map[string]func(*jobQueue) (page []byte){
		"a write into a run": func(q *jobQueue) []byte {
			q.warm()
			q.write("live", 300, 301, 3)
			return q.read(q.head(1))
		},
		"a write that the learner missed": func(q *jobQueue) []byte {
			p := q.e.NewPin(nil)
			q.write("live", 300, 301, 3)
			at(q, p)
			return q.read(q.head(1))
		},
		"a write that has left the log": func(q *jobQueue) []byte {
			p := q.e.NewPin(nil)
			q.write("live", 300, 301, 3)
			q.write("live", 1000, 1000+deadrun.MaxChangeLogBytes/100, 3) // each change takes more bytes than that
			at(q, p)
			return q.read(q.head(1))
		},
		"a write that is not visible yet": func(q *jobQueue) []byte {
			var w core.Write
			Check(q.t, q.e.Prepare(&w, []row.Mutation{q.job("live", 300, 3)}))
			changes := q.e.Dead.BeginBatch(w.Batch())
			q.warm()
			Check(q.t, w.Batch().Commit(nil))
			changes.End()
			return q.read(q.head(1))
		},
		"an older snapshot": func(q *jobQueue) []byte {
			q.write("live", 300, 301, 3)
			p := q.e.NewPin(nil)
			q.write("deleted", 300, 301, 4)
			q.warm()
			return at(q, p)
		},
		"a snapshot before a deletion that has not ended": func(q *jobQueue) []byte {
			q.write("live", 300, 301, 3)
			p := q.e.NewPin(nil)
			var w core.Write
			Check(q.t, q.e.Prepare(&w, []row.Mutation{q.job("covered", 500, 4)}))
			defer q.e.Dead.BeginBatch(w.Batch()).End()
			Check(q.t, w.Batch().Commit(nil))
			q.warm()
			return at(q, p)
		},
		"an earlier time": func(q *jobQueue) []byte {
			var b row.Builder
			b.Add(row.Cell{Column: 1, Timestamp: 3, Value: []byte(Uint32Key(300)), Expiry: TestNow, TTL: 1})
			Apply(q.t, q.e, RowMutation(TestTable, "q", Uint32Key(300), b.Append(nil)))
			q.warm()
			spec := q.head(1)
			spec.Now--
			return q.read(spec)
		},
		"rows that arrive as files do": func(q *jobQueue) []byte {
			var w core.Write
			Check(q.t, q.e.Prepare(&w, []row.Mutation{q.job("live", 300, 3)}))
			end := q.e.Seals.BeginReplacing(w.Tables().Get(TestTable), Everything)
			q.warm()
			Check(q.t, w.Batch().Commit(nil))
			end()
			return q.read(q.head(1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			q := newJobQueue(t)
			q.e.Dead.Track(TestTable, q.e.Counts.Reads.Load(), q.e.Stripes.LockAll)
			q.write("deleted", 0, 600, 2)
			q.write("live", 600, 601, 2)
			q.wantFirst(300, test(q))
		})
	}
}

const randomJobs = 400

func randomJob(r *rand.Rand, ts int64) row.Mutation {
	kind := []string{"live", "deleted", "deleted", "expired", "covered"}[r.IntN(5)]
	q := jobQueue{partitions: r.IntN(2) == 0}
	if kind == "covered" && !q.partitions {
		return q.job(kind, r.IntN(randomJobs/2), ts)
	}
	return q.job(kind, r.IntN(randomJobs), ts)
}

func randomOmittingRead(r *rand.Rand) storeapi.ReadSpec {
	q := jobQueue{partitions: r.IntN(2) == 0, backward: r.IntN(2) == 0}
	spec, sometimes := q.head(r.IntN(4)), func() bool { return r.IntN(5) == 0 }
	spec.Reverse, spec.Count, spec.NoRows = r.IntN(2) == 0, sometimes(), sometimes() && r.IntN(4) == 0
	key := func(i int) []byte { return []byte(Uint32Key(i)) }
	a, b := r.IntN(randomJobs/2), randomJobs/2+r.IntN(randomJobs/2)
	if sometimes() {
		spec.Slices = []storeapi.Slice{{Start: key(a / 2), End: key(a + 1)}, {Start: key(b), End: nil}}
	}
	if q.partitions && sometimes() {
		spec.Within.Low, spec.Within.High = &storeapi.Bound{Token: vnodes.Token(a / 2), Key: key(a)}, &storeapi.Bound{Token: vnodes.Token(b / 2), Key: key(b)}
	}
	if sometimes() {
		spec.After = &row.Position{Token: TokenOf([]byte("q")), Key: []byte("q"), Clustering: key(b), Inclusive: sometimes()}
	}
	if sometimes() {
		spec.OmitDead, spec.Clip = max(0, r.IntN(randomJobs)-100), true
	}
	if sometimes() {
		spec.Now--
	}
	return spec
}

// compareAt compares a page with what a pin returns without runs, and its live rows with a page that omits nothing.
func compareAt(t *testing.T, p storeapi.Pin, spec storeapi.ReadSpec, got []byte) {
	t.Helper()
	slow := core.WithoutDeadRuns(p)
	if want := Must(slow.Read(t.Context(), &spec, nil)); !bytes.Equal(row.Comparable(got), row.Comparable(want)) {
		t.Fatalf("%+v: %d bytes and %+v, want %d and %+v", spec, len(got), row.OmittedOf(got), len(want), row.OmittedOf(want))
	}
	if spec.OmitDead, spec.Clip = 0, false; !spec.Count {
		rows, _ := ParsePage(t, got)
		all, _ := ParsePage(t, Must(slow.Read(t.Context(), &spec, nil)))
		if !slices.Equal(Values(rows), Values(all)) {
			t.Fatalf("%+v: %q, want %q", spec, Values(rows), Values(all))
		}
	}
}

func TestDeadRunsChangeNoPage(t *testing.T) {
	fault.DeadRuns.Switch(true)
	defer fault.DeadRuns.Reset()
	for seed := range testscale.Count[uint64](1, 3, 300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			q, r := newJobQueue(t), rand.New(rand.NewPCG(seed, 0))
			pins, purge := []storeapi.Pin{q.e.NewPin(nil)}, row.Purge{}
			for ts := int64(1); ts < 60; ts++ {
				switch q.partitions = ts%2 == 0; {
				case ts <= 2:
					q.write("deleted", 0, randomJobs, ts)
				case r.IntN(4) == 0:
					q.write([]string{"deleted", "expired"}[r.IntN(2)], r.IntN(randomJobs/2), r.IntN(randomJobs)+50, ts)
				case r.IntN(10) == 0:
					purge.Horizon = r.Int64N(ts)
					if q.e.Hide(TestTable, purge); r.IntN(2) == 0 {
						Must(q.e.Sweep(t.Context(), TestTable, purge, ts, row.Never, Unpaced))
					}
				case r.IntN(10) == 0:
					Must(q.e.DB.AsyncFlush())
				}
				var writers sync.WaitGroup
				for range 2 {
					m := randomJob(r, ts)
					writers.Go(func() { q.e.Apply([]row.Mutation{m}, func(error) {}) })
				}
				q.read(randomOmittingRead(r))
				pins = append(pins, q.e.NewPin(nil))
				writers.Wait()
				for range 3 {
					p, spec := pins[max(0, len(pins)-1-r.IntN(6))], randomOmittingRead(r)
					compareAt(t, p, spec, Must(p.Read(t.Context(), &spec, nil)))
					compareAt(t, q.e.NewPin(nil), spec, q.read(spec))
				}
			}
		})
	}
	if fault.DeadRuns.Taken() < 100 {
		t.Errorf("only %d runs were skipped", fault.DeadRuns.Taken())
	}
}

func TestARisingHorizonDropsOnlyTheRunsThatItReaches(t *testing.T) {
	q := newJobQueue(t)
	q.write("deleted", 0, 200, 1)
	q.write("deleted", 200, 1000, 3)
	q.warm()
	q.e.Hide(TestTable, row.Purge{Horizon: 2})
	if got := row.OmittedOf(q.read(q.head(1))); got.Count != 800 || got.Examined > 2*deadrun.MinCost {
		t.Errorf("%+v", got)
	}
}

package core_test

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// overwriteJob stores versions of a row as its collapses do, and returns the row's key.
func (q *jobQueue) overwriteJob(i, versions int, from int64) (key []byte) {
	b := q.e.DB.NewBatch()
	for v := range versions {
		m, put := q.job("live", i, from+int64(v)), b.Merge
		if v%16 == 15 {
			put = b.Set
		}
		key = slices.Concat(keys.AppendPrefix(nil, m.Storage, m.Token, m.Key), []byte{keys.MarkerRow}, m.Rows[0].Clustering)
		Check(q.t, put(key, m.Rows[0].Fragment, nil))
	}
	Check(q.t, b.Commit(pebble.NoSync))
	return key
}

func TestAReversedReadPassesFewVersions(t *testing.T) {
	if !direct.Enabled() {
		t.Skip("this release of Pebble is not checked")
	}
	for _, partitions := range []bool{false, true} {
		q := newJobQueue(t)
		q.partitions, q.backward = partitions, true
		for i := range 5 {
			q.overwriteJob(i, 1000, 1)
		}
		before := q.e.Counts.Steps.Load()
		rows := q.rowsOnly(q.head(0))
		steps := q.e.Counts.Steps.Load() - before
		if t.Logf("%d steps", steps); len(rows) != 5 || steps > 1000 {
			t.Errorf("%d rows in %d steps, want 5 in at most 1,000", len(rows), steps)
		}
	}
}

func TestReversedReadsOfOverwrittenRows(t *testing.T) {
	q, rng := newJobQueue(t), rand.New(rand.NewPCG(1, 1))
	for step := range int64(300) {
		key := q.overwriteJob(rng.IntN(6), 1+rng.IntN(40), 100*step)
		switch rng.IntN(12) {
		case 0:
			Check(t, q.e.DB.Flush())
		case 1, 2, 3:
			Check(t, q.e.DB.Delete(key, pebble.NoSync))
		}
		spec := Partition(TestTable, "q")
		want := q.rowsOnly(spec)
		slices.Reverse(want)
		spec.Reverse, spec.RowLimit = true, rng.IntN(4)
		if got := q.rowsOnly(spec); !reflect.DeepEqual(got, want) {
			t.Fatalf("step %d: %v, want %v", step, got, want)
		}
	}
}

// rowsOnly returns the rows of all pages, without the partitions' headers.
func (q *jobQueue) rowsOnly(spec storeapi.ReadSpec) (rows []row.Entry) {
	for more := true; more; more = spec.After != nil {
		partitions, stop, err := row.PageMutations(spec.Storage, q.read(spec))
		Check(q.t, err)
		for _, p := range partitions {
			rows = append(rows, p.Rows...)
		}
		spec.After = stop
	}
	return rows
}

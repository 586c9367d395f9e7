package locks

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestMergedRowsStayLockedAndKeepTheirSavepoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, random: rand.New(rand.NewPCG(1, 1)), factor: 1}
		t.Cleanup(w.work.Wait)
		w.join()
		w.join()
		holder, rival := w.nodes[1].Load().NewOwner(1), w.nodes[2].Load().NewOwner(2)
		defer holder.Close()
		var rows []Lock
		var savepoint int64
		for i := range 1 + 2*smallGrant {
			rows = append(rows, Row(&schema.Table{}, w.token(), nil, nil))
			if _, err := holder.Acquire(t.Context(), Request{Locks: rows[i:], Mode: Update}); err != nil {
				t.Fatal(err)
			}
			if i == 0 {
				savepoint = holder.Mark()
			}
		}
		expect := func(grants, locked int) {
			t.Helper()
			defer rival.Close()
			skipped, err := rival.Acquire(t.Context(), Request{Locks: rows, Mode: Update, Policy: SkipLocked})
			if err != nil || len(skipped) != locked || len(holder.grants) != grants {
				t.Errorf("%d grants lock %d rows (%v), want %d and %d", len(holder.grants), len(skipped), err, grants, locked)
			}
		}
		holder.MergeRows(t.Context())
		expect(2, len(rows))
		holder.ReleaseAfter(savepoint)
		expect(1, 1)
	})
}

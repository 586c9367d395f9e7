package distributed

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
)

func TestLeaseEndsWithoutItsCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Runner{Options: Options{Pool: &eval.Pool{Query: 1 << 20, Total: 1 << 20}}}
		r.leases.open(t.Context(), joinID{1}, r.Pool)
		l := r.leases.must(joinID{1})
		l.store.AddChunks(0, []operators.Chunk{{Rows: 1, Data: make([]byte, 1000)}})
		for range 3 {
			time.Sleep(leaseTime - renewEvery)
			r.serveShuffle(t.Context(), &shuffleRequest{ID: joinID{1}}, nil)
		}
		if r.Pool.Used() < 1000 || l.ctx.Err() != nil {
			t.Fatal("a lease that is renewed has ended")
		}
		time.Sleep(leaseTime + time.Millisecond)
		if r.Pool.Used() != 0 || l.ctx.Err() == nil || r.leases.find(joinID{1}) != nil {
			t.Errorf("after its lease a shuffle holds %d bytes", r.Pool.Used())
		}
	})
}

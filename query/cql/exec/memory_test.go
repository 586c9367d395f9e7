package exec

import (
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/limits"
)

func TestLargePagesEndEarlyWhileMemoryIsShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			total, used   int64
			bytes, wanted int
			ends          bool
		}{
			{limits.AllRequests, 3 * MaxPage, wholeRead, 5000, false},
			{limits.AllRequests, 100 << 20, wholeRead, 5000, true},
			{limits.AllRequests, 100 << 20, 64 << 10, 5000, false},
			{limits.AllRequests, 100 << 20, wholeRead, -1, false},
			{8 << 30, 7 << 30, wholeRead, 5000, false},
		} {
			x := &Executor{common: &common{memory: &budget.Pool{Request: c.total, Total: c.total}}}
			if err := x.memory.Open().Charge(c.used); err != nil {
				t.Fatal(err)
			}
			w := walk{r: &request{x: x, ctx: t.Context()}, o: &output{rows: make([]byte, c.bytes), wanted: c.wanted}}
			if ends, err := w.exhausted(); ends != c.ends || err != nil {
				t.Errorf("%+v: the page ends: %v, %v", c, ends, err)
			}
		}
	})
}

package sim

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// wantReads runs a query on node 0, and checks that it returns some distinct rows by at most some replica reads.
func (s story) wantReads(cql string, rows, most int) {
	s.t.Helper()
	reads := 0
	s.mu.Lock()
	s.mu.follow = func(d simnet.Delivery) {
		if d.Verb == rpc.VerbRead && !d.Response {
			reads++
		}
	}
	s.mu.Unlock()
	r := s.via(0, cql)
	s.mu.Lock()
	s.mu.follow = nil
	s.mu.Unlock()
	distinct := map[string]bool{}
	for _, row := range r.Rows {
		distinct[row] = true
	}
	if r.Err != nil || len(r.Rows) != rows || len(distinct) != rows || reads > most {
		s.t.Errorf("%.60s gives %d rows, %d distinct, by %d reads; want %d by at most %d; error: %v",
			cql, len(r.Rows), len(distinct), reads, rows, most, r.Err)
	}
}

func numbersBelow(n int) string {
	list := make([]string, n)
	for i := range list {
		list[i] = fmt.Sprint(i)
	}
	return strings.Join(list, ", ")
}

// The coordinator is in a datacenter without replicas, so that each read is a message.
func TestGlobalLookupRepeatsFewReads(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "west east", 0, "'east': 1", func(s topologyStory) {
		s.play("ALTER TABLE check.t ADD b text\n" + createGlobal)
		s.awaitBuilt()
		const values = 200
		in := "SELECT p, c FROM check.t WHERE v IN (" + numbersBelow(values) + ")"

		// One value has many more rows than its share of a page.
		s.must(consistency.All, "UPDATE check.t SET v = 0 WHERE p = 0 AND c IN ("+numbersBelow(1500)+")")
		s.wantReads(in, 1500, 3*values)

		// Each of many values has more than its share, in a partition of its own.
		s.play("TRUNCATE check.t")
		for v := range 40 {
			s.must(consistency.All, fmt.Sprintf("UPDATE check.t SET v = %d WHERE p = %[1]d AND c IN (%s)", v, numbersBelow(30)))
		}
		s.wantReads(in, 40*30, 4*values)

		// A few rows fill a page.
		const large = 24
		for p := range large {
			s.must(consistency.All, fmt.Sprintf("UPDATE check.t SET v = -1, b = '%s' WHERE p = %d AND c = -1", strings.Repeat("x", 300<<10), p))
		}
		s.wantReads("SELECT p FROM check.t WHERE v = -1", large, 2*large)
	})
}

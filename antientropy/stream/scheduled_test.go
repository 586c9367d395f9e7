package stream

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/sched"
)

func TestBothSidesWaitUnderTheDriversJob(t *testing.T) {
	bubble(t, 2, func(t *testing.T, k *kit) {
		for _, r := range k.nodes {
			for n := range 100 {
				r.write(insert(n, 1, 10, "value"))
			}
			r.server.Pace = paceAt(10_000)
			r.server.Scheduler = sched.New(sched.Options{Cores: 1, Yield: func(bool) { time.Sleep(time.Millisecond) }})
			r.server.Scheduler.Served()
		}
		s, peers := k.session()
		s.Pace = k.nodes[0].server.Pace
		if out, err := s.Run(k.nodes[0].server.Scheduler.ForJob(t.Context(), "purge"), peers); err != nil || !out.Agreed() {
			t.Fatal(out, err)
		}
		for i, r := range k.nodes {
			u, throttled := r.server.Scheduler.Usage(), r.server.Scheduler.Throttled("purge")
			if len(u) != 1 || u[0].Owner != "purge" || u[0].Waited == 0 || u[0].CPU != 0 || throttled == 0 {
				t.Errorf("node %d: %+v, throttled for %v", i, u, throttled)
			}
		}
	})
}

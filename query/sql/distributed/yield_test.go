package distributed

import (
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// requestModel makes latencies of 1 to 2 times base. Queries delay a part of them tenfold, once their share passes spare.
type requestModel struct {
	random  *rand.Rand
	perLook int
	base    time.Duration
	spare   float64
}

func (m *requestModel) look(part float64) *Latencies {
	var l, writes metrics.Latency
	for range m.perLook {
		took := m.base + time.Duration(m.random.Int64N(int64(m.base)))
		if m.random.Float64() < (part-m.spare)/4 {
			took *= 10
		}
		l.Observe(took)
	}
	for range m.perLook / 10 { // slow writes must not hide late reads
		writes.Observe(100 * m.base)
	}
	return &Latencies{l.Snapshot(), writes.Snapshot()}
}

// run returns the mean share and the requests' p99 over a minute, after half a minute to settle.
func (m *requestModel) run(s *share) (mean float64, p99 time.Duration) {
	var all metrics.Distribution
	for i := range 900 {
		requests := m.look(s.part)
		if i >= 300 {
			all.Add(&requests[0])
			mean += s.part / 600
		}
		s.adjust(requests, 1, true)
	}
	return mean, all.Quantile(0.99)
}

func TestShareFollowsTheDelayOfRequests(t *testing.T) {
	for _, perLook := range []int{40, 500, 5000} {
		for _, spare := range []float64{0.2, 0.5, 1} {
			m := &requestModel{rand.New(rand.NewPCG(1, 2)), perLook, time.Millisecond, spare}
			s := &share{part: 1}
			for range 10 {
				s.adjust(m.look(0), 10, false)
			}
			if mean, p99 := m.run(s); mean < 0.8*spare || p99 > 3*time.Millisecond {
				t.Errorf("%d requests a look, %.1f of the cores spare: share %.2f, p99 %v", perLook, spare, mean, p99)
			}
		}
	}
}

func TestShareRecoversFromRequestsThatAreSlowAnyway(t *testing.T) {
	m := &requestModel{rand.New(rand.NewPCG(1, 2)), 500, time.Millisecond, 1}
	s := &share{part: 1}
	for _, base := range []time.Duration{time.Millisecond, 20 * time.Millisecond} { // queries never pause
		m.base = base
		if mean, _ := m.run(s); mean < 0.95 {
			t.Errorf("requests of %v: share %.2f", base, mean)
		}
	}
}

// Four tasks work for a second each, in stints of 1 ms, on four cores.
func TestQueriesYieldToRequests(t *testing.T) {
	for name, c := range map[string]struct {
		request     func(look int) time.Duration
		least, most time.Duration
	}{
		"no requests":        {nil, time.Second, time.Second},
		"prompt requests":    {func(int) time.Duration { return minLate / 2 }, time.Second, time.Second},
		"ever later answers": {func(look int) time.Duration { return time.Millisecond << min(look, 19) }, 2500 * time.Millisecond, 10 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			var yields, told atomic.Int64
			var latency metrics.Latency
			looks := 0
			jobs := background.NewRunner(nil, nil)
			jobs.Pacer.Connect(background.ShortRequests, func() background.Load {
				return background.Load{Requests: new(latency.Snapshot()).Count()}
			})
			w := newWorkers(4, &Options{Jobs: jobs, Yield: func(bool) { yields.Add(1) }, Garbage: func(bool) { told.Add(1) }, Latency: func() Latencies {
				if looks++; c.request != nil {
					for range 100 {
						latency.Observe(c.request(looks))
					}
				}
				return Latencies{latency.Snapshot()}
			}})
			var all sync.WaitGroup
			for range 4 {
				all.Go(func() {
					defer w.enter(t.Context())()
					p := w.newPace()
					for range 1000 {
						time.Sleep(time.Millisecond)
						p.Rest()
					}
					if p.Hurried() != (c.request != nil) {
						t.Errorf("%s: steps are short: %v", name, p.Hurried())
					}
				})
			}
			all.Wait()
			busy := c.request != nil
			if took := time.Since(w.begun); took < c.least || took > c.most || (yields.Load() > 0) != busy || (told.Load() > 0) != busy {
				t.Errorf("%s: took %v, yielded %d times, told %d times", name, took, yields.Load(), told.Load())
			}
		})
	}
}

// Sixteen reads by key wait two seconds for a replica, on a node whose queries are throttled.
func TestWaitingStintsDoNotAddUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorkers(2, &Options{Jobs: background.NewRunner(nil, nil), Yield: func(bool) {}})
		w.nextLook.Store(math.MaxInt64)
		w.busy.Store(true)
		w.part.Store(math.Float64bits(minShare))
		var all sync.WaitGroup
		for range maxAhead {
			all.Go(func() {
				p := w.newPace()
				time.Sleep(2 * time.Second)
				p.Rest()
			})
		}
		all.Wait()
		if took := time.Since(w.begun); took > 3*time.Second {
			t.Errorf("the reads and their rests took %v", took)
		}
	})
}

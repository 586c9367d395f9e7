package distributed

import (
	"math"
	"time"

	"github.com/nodedb/nodedb/vnodes/metrics"
)

const (
	// A request is late if it takes lateFactor times the p99 that requests have without queries, and at least minLate.
	lateFactor = 1.5
	minLate    = 250 * time.Microsecond
	// lateAllowed of the requests may be late. It is below 1%, so that the p99 is not late.
	lateAllowed = 0.0075

	// The steps of the logarithm of the share.
	latePenalty  = 0.1   // for each late request beyond lateAllowed
	lookRecovery = 0.005 // for each look, so that the share also recovers beside very few requests
	maxFall      = 0.7   // in one look: the share halves
	maxRise      = 0.2   // in one look

	// minShare of the cores goes to queries, however late the requests are.
	minShare = 0.1
	// baselineRequests is roughly how many of the latest requests the baseline describes.
	baselineRequests = 20_000
)

// share decides which part of the cores queries may use, by how much they delay requests. It has no clock.
type share struct {
	part     float64              // from minShare to 1
	baseline metrics.Distribution // the latency of requests while no query ran, or queries had only minShare
}

// adjust takes the latencies of the requests in the last looks, and whether queries ran in that time.
//
// Latencies at minShare count as the baseline too. So if requests get slower for another reason, the share first falls,
// and then returns as the baseline follows them.
func (s *share) adjust(requests *metrics.Distribution, looks float64, queried bool) {
	if !queried || s.part <= minShare {
		s.learn(requests)
	}
	step := latePenalty*(lateAllowed*float64(requests.Count())-float64(s.late(requests))) + lookRecovery*looks
	if !queried || requests.Count() == 0 {
		step = maxRise * looks
	}
	s.part = min(max(s.part*math.Exp(min(max(step, -maxFall), maxRise*looks)), minShare), 1)
}

func (s *share) late(requests *metrics.Distribution) (n int64) {
	limit := max(time.Duration(lateFactor*float64(s.baseline.Quantile(0.99))), minLate)
	for i := metrics.NumBuckets - 1; metrics.UpperBound(i) > limit; i-- {
		n += requests.Counts[i]
	}
	return n
}

func (s *share) learn(requests *metrics.Distribution) {
	for s.baseline.Add(requests); s.baseline.Count() > baselineRequests; {
		for i := range s.baseline.Counts {
			s.baseline.Counts[i] /= 2
		}
	}
}

package distributed

import (
	"math"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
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

// Latencies are those of reads, writes and LWTs. They are kept apart, since a write's wait for the disk would hide the
// delay of reads.
type Latencies [3]metrics.Distribution

func (l *Latencies) count() (n int64) {
	for i := range l {
		n += l[i].Count()
	}
	return n
}

// share decides which part of the cores queries may use, by how much they delay requests. It has no clock.
type share struct {
	part     float64   // from minShare to 1
	baseline Latencies // while no query ran, or queries had only minShare
}

// adjust takes the latencies of the requests in the last looks, and whether queries ran in that time.
//
// Latencies at minShare count as the baseline too. So if requests get slower for another reason, the share first falls,
// and then returns as the baseline follows them.
func (s *share) adjust(requests *Latencies, looks float64, queried bool) {
	step := lookRecovery * looks
	for i := range requests {
		if !queried || s.part <= minShare {
			learn(&s.baseline[i], &requests[i])
		}
		step += latePenalty * (lateAllowed*float64(requests[i].Count()) - float64(late(&s.baseline[i], &requests[i])))
	}
	if !queried || requests.count() == 0 {
		step = maxRise * looks
	}
	s.part = min(max(s.part*math.Exp(min(max(step, -maxFall), maxRise*looks)), minShare), 1)
}

func late(baseline, requests *metrics.Distribution) (n int64) {
	limit := max(time.Duration(lateFactor*float64(baseline.Quantile(0.99))), minLate)
	for i := metrics.NumBuckets - 1; metrics.UpperBound(i) > limit; i-- {
		n += requests.Counts[i]
	}
	return n
}

func learn(baseline, requests *metrics.Distribution) {
	for baseline.Add(requests); baseline.Count() > baselineRequests; {
		for i := range baseline.Counts {
			baseline.Counts[i] /= 2
		}
	}
}

package metrics

import (
	"math"
	"math/bits"
	"sync/atomic"
	"time"
)

// steps are the upper bounds of the buckets within one power of ten, in hundredths. Each is at most a seventh above the
// one before, and the round values that objectives are stated in (1, 2, 2.5, 5) are among them.
var steps = [...]time.Duration{112, 125, 140, 160, 180, 200, 225, 250, 280, 315, 355, 400, 450, 500, 560, 630, 710, 800, 900, 1000}

// NumBuckets is the number of buckets of a Latency: one up to 1 µs, and then nine powers of ten, up to 1,000 s. The
// last bucket also counts everything longer.
const NumBuckets = 1 + 9*len(steps)

var bounds = func() (b [NumBuckets]time.Duration) {
	b[0] = time.Microsecond
	for i := 1; i < NumBuckets; i++ {
		step := (i - 1) % len(steps)
		b[i] = b[i-1-step] * steps[step] / 100
	}
	return b
}()

// UpperBound returns the longest duration that belongs in a bucket.
func UpperBound(bucket int) time.Duration { return bounds[bucket] }

// cellOf divides durations of 1 µs and more into 16 cells for each power of two. A cell is narrower than a bucket, so
// it overlaps at most two buckets.
func cellOf(d time.Duration) int {
	shift := bits.Len64(uint64(d)) - 5
	return 16*shift + int(d>>shift)
}

// firstBucket holds the lower of the buckets that each cell overlaps. It replaces a binary search on the request path.
var firstBucket = func() []uint8 {
	var first []uint8
	for bucket, bound := range bounds {
		for len(first) <= cellOf(bound) {
			first = append(first, uint8(bucket))
		}
	}
	return first
}()

func bucketOf(d time.Duration) int {
	d = min(max(d, bounds[0]), bounds[NumBuckets-1])
	bucket := int(firstBucket[cellOf(d)])
	if d > bounds[bucket] {
		bucket++
	}
	return bucket
}

// Latency is a histogram of durations. Observe takes no lock and does not allocate. The zero value is ready to use, and
// it is safe for concurrent use.
type Latency struct {
	sum    atomic.Int64 // µs: a sum of nanoseconds could overflow within months on a busy node
	counts [NumBuckets]atomic.Int64
}

// Observe counts one duration.
func (l *Latency) Observe(d time.Duration) {
	l.counts[bucketOf(d)].Add(1)
	if d > 0 {
		l.sum.Add((d + time.Microsecond/2).Microseconds())
	}
}

// Sum returns the total of the durations so far.
func (l *Latency) Sum() time.Duration { return time.Duration(l.sum.Load()) * time.Microsecond }

// Snapshot returns the counts so far.
func (l *Latency) Snapshot() (d Distribution) {
	for i := range l.counts {
		d.Counts[i] = l.counts[i].Load()
	}
	d.Sum = l.Sum()
	return d
}

// Distribution is a copy of the counts of a Latency.
type Distribution struct {
	Counts [NumBuckets]int64 // for each bucket, not cumulative
	Sum    time.Duration     // wraps after 292 years; the difference of two sums remains correct
}

// Count returns the number of durations.
func (d *Distribution) Count() (n int64) {
	for _, count := range &d.Counts {
		n += count
	}
	return n
}

// Add adds the counts of another distribution.
func (d *Distribution) Add(other *Distribution) {
	for i, count := range &other.Counts {
		d.Counts[i] += count
	}
	d.Sum += other.Sum
}

// Sub subtracts an earlier snapshot, which leaves the durations that were observed since.
func (d *Distribution) Sub(earlier *Distribution) {
	for i, count := range &earlier.Counts {
		d.Counts[i] -= count
	}
	d.Sum -= earlier.Sum
}

// AtRank returns the upper bound of the bucket that holds the shortest duration for rank 1, and the longest for rank
// Count. It returns 0 for a higher rank.
func (d *Distribution) AtRank(rank int64) time.Duration {
	for i, count := range &d.Counts {
		if rank -= count; rank <= 0 {
			return bounds[i]
		}
	}
	return 0
}

// Quantile estimates the duration below which the fraction q of all durations lies. Like Prometheus's
// histogram_quantile, it interpolates within a bucket. It returns 0 for an empty distribution.
func (d *Distribution) Quantile(q float64) time.Duration {
	rank, lower := q*float64(d.Count()), time.Duration(0)
	for i, count := range &d.Counts {
		if count > 0 && rank <= float64(count) {
			return lower + time.Duration(math.Round(float64(bounds[i]-lower)*rank/float64(count)))
		}
		rank -= float64(count)
		lower = bounds[i]
	}
	return 0
}

// exported reports whether /metrics shows a bucket's upper bound. Each bound costs a series, so the page has full
// resolution only from 10 µs to 10 s, and a quarter of it up to 100 s.
func exported(bucket int) bool {
	switch bound := bounds[bucket]; {
	case bound < 10*time.Microsecond || bound > 100*time.Second:
		return false
	case bound > 10*time.Second:
		return bucket%4 == 0
	}
	return true
}

// cumulative returns the exported buckets in Prometheus's form: the number of durations up to each bound in seconds.
func (d *Distribution) cumulative() map[float64]uint64 {
	buckets, total := map[float64]uint64{}, uint64(0)
	for i, count := range &d.Counts {
		if total += uint64(count); exported(i) {
			buckets[float64(bounds[i])/float64(time.Second)] = total
		}
	}
	return buckets
}

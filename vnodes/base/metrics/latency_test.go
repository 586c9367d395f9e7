package metrics

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestEachDurationIsInItsBucket(t *testing.T) {
	durations := []time.Duration{-1, 0, 1, math.MaxInt64}
	for _, bound := range bounds {
		durations = append(durations, bound-1, bound, bound+1, bound+bound/20)
	}
	for _, d := range durations {
		want, _ := slices.BinarySearch(bounds[:NumBuckets-1], d)
		if got := bucketOf(d); got != want {
			t.Errorf("%v is in bucket %d, want %d", d, got, want)
		}
	}
	for i := 1; i < NumBuckets; i++ {
		if below := bounds[i-1]; bounds[i] <= below || bounds[i] > below+below/7 {
			t.Errorf("the bound %v follows %v", bounds[i], below)
		}
	}
}

// histogramQuantile estimates a quantile from the exported buckets, by linear interpolation.
func histogramQuantile(q float64, d *Distribution) float64 {
	buckets, rank := d.cumulative(), q*float64(d.Count())
	var lower, below float64
	for _, upper := range slices.Sorted(maps.Keys(buckets)) {
		count := float64(buckets[upper])
		if count >= rank {
			return lower + (upper-lower)*(rank-below)/(count-below)
		}
		lower, below = upper, count
	}
	return lower
}

func TestP99IsWithinATenth(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for median := 20 * time.Microsecond; median < 2*time.Second; median += median / 5 {
		for _, spread := range []float64{0.1, 0.3, 0.7} {
			var l Latency
			all := make([]time.Duration, 5000)
			for i := range all {
				all[i] = time.Duration(float64(median) * math.Exp(spread*random.NormFloat64()))
				l.Observe(all[i])
			}
			slices.Sort(all)
			d, want := l.Snapshot(), all[len(all)*99/100-1].Seconds()
			for _, got := range []float64{d.Quantile(0.99).Seconds(), histogramQuantile(0.99, &d)} {
				if math.Abs(got/want-1) > 0.1 {
					t.Errorf("median %v, spread %v: p99 is %v s, want %v s", median, spread, got, want)
				}
			}
		}
	}
}

func TestRequestsAreShownAndRead(t *testing.T) {
	r := NewRegistry()
	before := r.Requests().Snapshot()
	record := func() {
		r.Requests().Observe(Postgres, OpSQL, 100*time.Millisecond)
		r.Requests().Failed(Postgres, ErrorTimeout)
	}
	if allocs := testing.AllocsPerRun(1, record); allocs != 0 { // it runs twice
		t.Errorf("recording a request allocates %v times", allocs)
	}
	page := scrape(t, r)
	for _, want := range []string{
		`nodedb_requests_total{operation="sql",protocol="postgres"} 2`,
		`nodedb_requests_total{operation="read",protocol="cql"} 0`,
		`nodedb_request_errors_total{kind="timeout",protocol="postgres"} 2`,
		`nodedb_request_duration_seconds_bucket{operation="sql",protocol="postgres",le="0.09"} 0`,
		`nodedb_request_duration_seconds_bucket{operation="sql",protocol="postgres",le="0.1"} 2`,
		`nodedb_request_duration_seconds_sum{operation="sql",protocol="postgres"} 0.2`,
	} {
		if !strings.Contains(page, want+"\n") {
			t.Errorf("the page lacks %q", want)
		}
	}
	if n := strings.Count(page, "nodedb_request_duration_seconds_bucket"); n != 127 {
		t.Errorf("one histogram has %d buckets; the manual says 127", n)
	}
	after := r.Requests().Snapshot()
	since := after.Total(OpSQL)
	since.Sub(new(before.Total()))
	if since.Count() != 2 || new(after.Total(OpRead)).Count() != 0 || after.ErrorsOf() != 2 || after.ErrorsOf(ErrorServer) != 0 {
		t.Errorf("the snapshot has %d requests and %d errors", since.Count(), after.ErrorsOf())
	}
}

func BenchmarkObserve(b *testing.B) {
	r, arrived := NewRegistry().Requests(), Now()
	for b.Loop() {
		r.Observe(CQL, OpRead, arrived.Elapsed())
	}
}

package soak

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// Recovery says how long one kind of fault lasted, from its beginning until the cluster was healthy again.
type Recovery struct {
	Fault   string  `json:"fault"`
	Count   int     `json:"count"`
	Mean    float64 `json:"mean_seconds"`
	Longest float64 `json:"longest_seconds"`
	P99     float64 `json:"p99_ms"` // of the requests meanwhile

	latency metrics.Distribution
}

// recoveries has each kind of fault, in the order in which they first happened.
type recoveries []Recovery

func (all *recoveries) add(fault string, took time.Duration, latency *metrics.Distribution) {
	i := slices.IndexFunc(*all, func(r Recovery) bool { return r.Fault == fault })
	if i < 0 {
		i, *all = len(*all), append(*all, Recovery{Fault: fault})
	}
	r := &(*all)[i]
	r.Count++
	r.Mean += (took.Seconds() - r.Mean) / float64(r.Count)
	r.Longest = max(r.Longest, took.Seconds())
	r.latency.Add(latency)
	r.P99 = milliseconds(r.latency.Quantile(0.99))
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

func printRecoveries(b *strings.Builder, all []Recovery) {
	if len(all) > 0 {
		fmt.Fprintf(b, "\n%-22s %14s %14s %14s %14s\n", "recovery", "faults", "mean, s", "longest, s", "p99, ms")
	}
	for i := range all {
		r := &all[i]
		fmt.Fprintf(b, "%-22s %14d %14.0f %14.0f %14.1f\n", r.Fault, r.Count, r.Mean, r.Longest, r.P99)
	}
}

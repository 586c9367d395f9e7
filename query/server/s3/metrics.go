package s3

import (
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

type counters struct {
	received, sent metrics.Counter

	mu       sync.Mutex
	requests map[string]int64 // by operation
	errors   map[string]int64 // by code
}

func newCounters(r *metrics.Registry, running *atomic.Int64) *counters {
	c := &counters{
		received: r.Counter("nodedb_s3_received_bytes_total", "Bytes of request bodies that the S3 port has read."),
		sent:     r.Counter("nodedb_s3_sent_bytes_total", "Bytes of objects that the S3 port has sent."),
		requests: map[string]int64{}, errors: map[string]int64{},
	}
	show := func(counts map[string]int64) func(metrics.Emit) {
		return func(emit metrics.Emit) {
			c.mu.Lock()
			defer c.mu.Unlock()
			for label, n := range counts {
				emit(float64(n), label)
			}
		}
	}
	r.CounterVecFunc("nodedb_s3_requests_total", "Requests to the S3 port. Those that were refused before their operation "+
		"was known count as other.", []string{"operation"}, show(c.requests))
	r.CounterVecFunc("nodedb_s3_errors_total", "Requests to the S3 port that failed, by S3's error code.", []string{"code"}, show(c.errors))
	r.GaugeFunc("nodedb_s3_running_requests", "Requests to the S3 port that are running.", func() float64 { return float64(running.Load()) })
	return c
}

// count records a request. Both arguments may be nil.
func (c *counters) count(op *operation, failure *apiError) {
	label := "other"
	if op != nil {
		label = op.name
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests[label]++
	if failure != nil {
		c.errors[failure.name]++
	}
}

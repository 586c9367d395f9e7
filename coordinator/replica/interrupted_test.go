package replica

import (
	"testing"
	"time"
)

// With one retry for each partition, a distant transaction would time out, and leave the same for the next.
func TestAnInterruptedValidationCostsOneRetry(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		keys, ballot := []string{"a", "b", "c", "d", "e", "f", "g", "h"}, ballotAgo(time.Second)
		for _, k := range keys {
			c.send(c.proposal(ballot, nil, k, 0), everyNode, nil)
		}
		r := c.transfer("a", "b")
		r.Reads = c.reads(keys...)
		c.must(c.nodes[0].transact(r))
		if retries := c.nodes[0].txn.Stats().Retries.Load(); retries != 1 {
			t.Errorf("the transaction was retried %d times, want once", retries)
		}
		c.nodes[1].want(-1, 1)
	})
}

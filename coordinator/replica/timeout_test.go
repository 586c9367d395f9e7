package replica

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes/row"
)

var timedRequests = map[string]func(context.Context, *testCluster) error{
	"read": func(ctx context.Context, c *testCluster) error {
		done := make(chan error, 1)
		r := &coordinator.ReadRequest{Level: consistency.All, Table: c.table, Spec: specOfKey("a")}
		c.nodes[0].coordinator.Read(ctx, r, func(_ []byte, err error) { done <- err })
		return <-done
	},
	"write": func(ctx context.Context, c *testCluster) error {
		done := make(chan error, 1)
		r := &coordinator.WriteRequest{Level: consistency.All, Kind: coordinator.WriteSimple,
			Writes: []coordinator.Write{{Table: c.table, Mutation: mutation("a", 1, "x", 1)}}}
		c.nodes[0].coordinator.Write(ctx, r, func(err error) { done <- err })
		return <-done
	},
	"LWT": func(ctx context.Context, c *testCluster) error {
		return c.nodes[0].txn.Conditional(ctx, &txn.ConditionalRequest{
			Serial: consistency.Serial, Level: consistency.Quorum, Table: c.table, Spec: specOfKey("a"),
			Decide: func(_ []byte, stamp int64) (*row.Mutation, error) { return new(mutation("a", 1, "x", stamp)), nil }})
	},
	"transaction": func(ctx context.Context, c *testCluster) error {
		return c.nodes[0].txn.Transact(ctx, c.writing("x", "a", "b"))
	},
}

func TestAClientsTimeoutReplacesTheNodes(t *testing.T) {
	for name, request := range timedRequests {
		for _, timeout := range []time.Duration{30 * time.Millisecond, time.Minute} {
			bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
				c.lose(func(_, _, _ int) bool { return true })
				begun := time.Now()
				err := request(coordinator.WithTimeout(t.Context(), timeout), c)
				if took := time.Since(begun); !errors.As(err, new(*coordinator.Timeout)) || took != timeout {
					t.Errorf("a %s with a timeout of %v took %v: %v", name, timeout, took, err)
				}
			})
		}
		bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
			c.mu.wait = func(int) time.Duration { return 6 * time.Second }
			if err := request(coordinator.WithTimeout(t.Context(), time.Minute), c); err != nil {
				t.Errorf("a %s on slow replicas: %v", name, err)
			}
		})
	}
}

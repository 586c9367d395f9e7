package replica

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
)

// writing is a request that sets some partitions to a value.
func (c *testCluster) writing(value string, keys ...string) *txn.Request {
	return &txn.Request{Level: consistency.Quorum, Reads: c.reads(keys...),
		Evaluate: func(tx *txn.Transaction) (list []coordinator.Write, _ error) {
			for _, k := range keys {
				list = append(list, coordinator.Write{Table: c.table, Mutation: mutation(k, 1, value, tx.Stamp)})
			}
			return list, nil
		}}
}

// Each of the three steps takes 1.5 s, and the write timeout is 2 s.
func TestLargeRoundsGetMoreTime(t *testing.T) {
	testscale.RequireCIOrRace(t)
	writers := map[string]func(ctx context.Context, c *testCluster, value string) error{
		"a transaction": func(ctx context.Context, c *testCluster, value string) error {
			return c.nodes[0].txn.Transact(ctx, c.writing(value, "a", "b"))
		},
		"a lightweight transaction": func(ctx context.Context, c *testCluster, value string) error {
			return c.nodes[0].txn.Conditional(ctx, &txn.ConditionalRequest{
				Serial: consistency.Serial, Level: consistency.Quorum, Table: c.table, Spec: specOfKey("a"),
				Decide: func(_ []byte, stamp int64) (*row.Mutation, error) { return new(mutation("a", 1, value, stamp)), nil }})
		},
	}
	large := strings.Repeat("x", 4<<20)
	for name, write := range writers {
		for _, want := range []struct {
			value    string
			deadline time.Duration // the client's
			timeout  bool
		}{{large, time.Hour, false}, {"small", time.Hour, true}, {large, 3 * time.Second, true}} {
			bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
				defer c.watchVotes()()
				c.mu.wait = func(int) time.Duration { return 1500 * time.Millisecond }
				ctx, cancel := context.WithTimeout(context.Background(), want.deadline)
				defer cancel()
				err := write(ctx, c, want.value)
				if txn.OutcomeUnknown(err) != want.timeout || err != nil && !want.timeout {
					t.Errorf("%s of %d bytes within %v: %v", name, len(want.value), want.deadline, err)
				}
				if n := c.nodes[0].txn.Stats().RecoveredCommits.Load(); n > 0 && !want.timeout {
					t.Errorf("the coordinator's own replica interrupted %s", name)
				}
			})
		}
	}
}

// A round takes 300 ms, which is longer than an ordinary turn. All of them take longer than the write timeout.
func TestLargeTransactionsThatShareAPartitionAllCommit(t *testing.T) {
	testscale.RequireCIOrRace(t)
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		defer c.watchVotes()()
		c.mu.wait = func(int) time.Duration { return 100 * time.Millisecond }
		var running sync.WaitGroup
		for i := range 6 {
			keys := []string{"common"}
			for j := range 130 {
				keys = append(keys, fmt.Sprint(i, "/", j))
			}
			running.Go(func() {
				if err := c.nodes[i%3].transact(c.writing("x", keys...)); err != nil {
					t.Errorf("transaction %d: %v", i, err)
				}
			})
			time.Sleep(10 * time.Millisecond)
		}
		running.Wait()
	})
}

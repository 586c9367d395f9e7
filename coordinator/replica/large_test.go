package replica

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A row grows beyond what one mutation may have, by writes that may each be made. A replica that missed one of them is repaired by a read, in parts.
func TestARowLargerThanAMutationIsRepaired(t *testing.T) {
	testscale.RequireCIOrRace(t)
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3)
		part := func(column row.ColumnID) row.Mutation {
			m := mutation("k", 1, "", 10)
			var b row.Builder
			b.Add(row.Cell{Column: column, Timestamp: 10 + int64(column), Value: bytes.Repeat([]byte{byte(column)}, limits.Mutation/3)})
			m.Rows[0].Fragment = b.Append(nil)
			return m
		}
		for column := range row.ColumnID(4) {
			if column == 3 {
				c.kill(2)
			}
			if err := c.nodes[0].write(consistency.Quorum, part(column+1)); err != nil {
				t.Fatal(err)
			}
		}
		c.revive()
		c.kill(1)
		before := c.sent(rpc.VerbWrite, 2)
		if _, err := c.nodes[0].read(consistency.Quorum, "k"); err != nil {
			t.Fatalf("read at QUORUM with two of three replicas up: %v", err)
		}
		whole, repaired := c.nodes[0].store.partitions[0].rows[0].Fragment, c.nodes[2].store.partitions[0].rows[0].Fragment
		if len(whole) <= limits.Mutation || !bytes.Equal(whole, repaired) {
			t.Errorf("the replica that missed a write has %d bytes after a read, the others %d", len(repaired), len(whole))
		}
		if n := c.sent(rpc.VerbWrite, 2) - before; n < 2 {
			t.Errorf("the repair took %d messages, want more than one", n)
		}
	})
}

// A replica that refuses a repair for what it is would refuse it again. The read gives what it has read.
func TestARefusedRepairFailsNoRead(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		c.kill(2)
		if err := c.nodes[0].write(consistency.Quorum, mutation("k", 1, "a", 10)); err != nil {
			t.Fatal(err)
		}
		c.revive()
		c.kill(1)
		c.nodes[2].handlers[rpc.VerbWrite] = func(in *rpc.Inbound) { in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "no"}) }
		if got, err := c.nodes[0].read(consistency.Quorum, "k"); err != nil || !slices.Equal(got, []string{"k/1=a"}) {
			t.Errorf("read at QUORUM: %v, %v", got, err)
		}
	})
}

// A row that may not grow any more is found out by one replica first. What the others take it gets by a hint, which it doesn't refuse. When all refuse, nobody gets one,
// and the client hears the reason.
func TestAFullRowIsRefused(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		full := func(nodes ...int) {
			for i, n := range c.nodes {
				n.replica.Grow = anyGrowth
				if slices.Contains(nodes, i) {
					n.replica.Grow = func([]row.Mutation) error { return fmt.Errorf("%w: the row takes 7 bytes", storeapi.ErrFull) }
				}
			}
		}
		full(2)
		if err := c.nodes[0].write(consistency.Quorum, mutation("k", 1, "a", 10)); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		c.calls.Wait()
		if n := c.nodes[0].hinted(2); n != 1 {
			t.Errorf("%d hints for the replica that refused, want 1", n)
		}
		full(0, 1, 2)
		err := c.nodes[0].write(consistency.Quorum, mutation("k", 1, "b", 11))
		synctest.Wait()
		c.calls.Wait()
		if err == nil || !strings.Contains(err.Error(), "the row takes 7 bytes") {
			t.Errorf("a write that all refuse: %v", err)
		}
		if n := c.nodes[0].hinted(0) + c.nodes[0].hinted(1) + c.nodes[0].hinted(2); n != 1 {
			t.Errorf("%d hints in all, want none of the second write", n)
		}
		m := mutation("k", 1, "c", 12)
		done := make(chan error, 1)
		c.nodes[2].replica.Write(&message.WriteMessage{Fence: message.Fence{Ring: 3}, Background: true, Mutations: [][]byte{m.Append(nil)}}, func(err error) { done <- err })
		if err := <-done; err != nil {
			t.Errorf("a hint for a full row: %v", err)
		}
	})
}

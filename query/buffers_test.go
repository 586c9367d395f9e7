package query

import (
	"bytes"
	"context"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
)

// slowReplica acknowledges writes and keeps them, as a coordinator does while one replica has yet to answer.
type slowReplica struct {
	*oneNode
	pending []*coordinator.WriteRequest
}

func (n *slowReplica) Write(_ context.Context, r *coordinator.WriteRequest, done func(error)) {
	n.pending = append(n.pending, r)
	done(nil)
}

// A large write's buffer must not be reused when the client has its answer, but only after WriteRequest.Spent.
func TestLargeWriteKeepsItsBufferUntilSpent(t *testing.T) {
	_, node, s := smallTable(t)
	slow := &slowReplica{oneNode: node}
	e := NewEngine(slow, plainOptions())
	value := func(i int) []byte { return bytes.Repeat([]byte{'a' + byte(i)}, 64<<10) }
	for i := range 16 { // a sync.Pool may drop some buffers
		params := testParams()
		params.Values = [][]byte{value(i)}
		if _, err := e.Query(t.Context(), s, "INSERT INTO t (k, c, v) VALUES (1, 1, ?)", params); err != nil {
			t.Fatal(err)
		}
	}
	for i, r := range slow.pending {
		if !bytes.Contains(r.Writes[0].Mutation.Rows[0].Fragment, value(i)) {
			t.Fatalf("the value of write %d was overwritten", i)
		}
		if r.Spent == nil {
			t.Fatalf("write %d has no buffer to return", i)
		}
	}
}

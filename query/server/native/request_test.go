package native

import (
	"testing"

	"github.com/nodedb/nodedb/query/wire"
)

// Wide statements at ever other places of a batch must not add up in a request that is reused.
func TestReusedRequestKeepsRoomForFewValues(t *testing.T) {
	const batches, wide = 20, 60000
	r := new(request)
	for i := range 2 * batches {
		narrow := max(batches-1-i, i-batches) // the batches shrink, and then grow
		sent := wire.Batch{Statements: make([]wire.BatchStatement, narrow+1)}
		for k := range sent.Statements {
			sent.Statements[k] = wire.BatchStatement{CQL: "x", Values: make([][]byte, 1)}
		}
		sent.Statements[narrow].Values = make([][]byte, wide)
		if err := r.batch.Decode(sent.AppendBody(nil, wire.V4), wire.V4); err != nil {
			t.Fatal(err)
		}
		r.releaseBatch()
		kept := 0
		for _, s := range r.batch.Statements[:cap(r.batch.Statements)] {
			kept += cap(s.Values)
		}
		if kept == 0 || kept > maxKeptValues {
			t.Fatalf("after batch %d the request has room for %d values, want 1 to %d", i, kept, maxKeptValues)
		}
	}
}

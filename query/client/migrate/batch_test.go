package migrate

import (
	"slices"
	"testing"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
)

// Small rows share a request. A large row, or a new second for TTLs, starts another.
func TestBatches(t *testing.T) {
	rows := func(n, bytes int, now int64) []*rowWrite {
		statement := session.Statement{Values: [][]byte{make([]byte, bytes)}}
		return slices.Repeat([]*rowWrite{{change: cells.Change{Now: now, Statements: []session.Statement{statement}}}}, n)
	}
	var sizes []int
	for _, batch := range batches(slices.Concat(rows(batchRows+5, 8, 1), rows(3, 8, 2), rows(2, batchBytes, 2), []*rowWrite{{}}), batchRows) {
		sizes = append(sizes, len(batch))
	}
	if want := []int{batchRows, 5, 3, 1, 1}; !slices.Equal(sizes, want) {
		t.Errorf("batches of %v rows, want %v", sizes, want)
	}
}

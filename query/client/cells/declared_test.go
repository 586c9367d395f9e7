package cells

import (
	"bytes"
	"fmt"
	"testing"
)

// The table old is as Cassandra 3.11 lists it.
func TestCompactTablesAsDeclared(t *testing.T) {
	var columns [][][]byte
	for _, c := range []string{"old column1 clustering", "old k partition_key", "old v static", "old value regular", "new c clustering", "new s static", "ours v regular"} {
		columns = append(columns, bytes.Fields([]byte(c)))
	}
	const want = "[[old k partition_key] [old v regular] [new c clustering] [new s static] [ours v regular]]"
	if got := fmt.Sprintf("%s", asDeclared(columns, map[string]bool{"old": true, "ours": true})); got != want {
		t.Error(got)
	}
}

// The INSERT that writes the marker must have all NOT NULL columns, and cannot write a value that is older than itself.
func TestMarkerIsAsOldAsTheOldestExpiringValue(t *testing.T) {
	r := &Row{Cells: []Cell{{Column: 1, Time: 7, End: 100}, {Column: 2, Time: 5, End: 100}}}
	if got, _ := new(Writer).marker(r, 1); got != (stamp{5, 100}) {
		t.Error(got)
	}
}

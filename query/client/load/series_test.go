package load

import "testing"

// Of two values with one timestamp the greater wins, but in a file the later one must.
func TestAChangedStaticValueGetsANewTimestamp(t *testing.T) {
	columns := []column{{name: "host", kind: "partition_key"}, {name: "rack", kind: "static", position: -1}}
	l := &loader{stmt: &statement{columns: columns}, stamped: map[uint64]bool{0: true}, statics: map[uint64]uint64{}}
	for i, r := range []struct {
		host, rack string // no rack: it is unset
		shares     bool
	}{
		{"a", "9", true}, {"b", "1", true}, {"a", "9", true}, {"a", "", false},
		{"a", "1", false}, {"b", "2", true}, {"a", "1", true}, {"b", "1", false},
	} {
		w := &row{values: [][]byte{[]byte(r.host), []byte(r.rack)}, unset: []bool{false, r.rack == ""}, null: make([]bool, 2)}
		d := l.stmt.digest(w)
		d.key = uint64(i + 1)
		if got := l.sharesStamp(d); got != r.shares {
			t.Errorf("row %d shares the timestamp: %v, want %v", i+1, got, r.shares)
		}
	}
}

package native

import (
	"bytes"
	"testing"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
)

func TestReplacedPeerIsWithheldOnce(t *testing.T) {
	peers := func(ids string) *query.Result { // The position of a host id is its address.
		res := &query.Result{RowCount: len(ids)}
		for _, name := range []string{"peer", "host_id", "tokens"} {
			res.Columns = append(res.Columns, query.ColumnSpec{Keyspace: "system", Table: "peers_v2", Name: name})
		}
		for i := range len(ids) {
			for _, value := range [][]byte{{127, 0, 0, byte(i)}, {ids[i]}, nil} {
				res.Rows = wire.AppendBytes(res.Rows, value)
			}
		}
		return res
	}
	var shown shownPeers
	for _, step := range [][2]string{{"a", "a"}, {"ab", "ab"}, {"ac", "a"}, {"ac", "ac"}, {"a", "a"}, {"ad", "ad"}} {
		got, want := peers(step[0]), peers(step[1])
		withheld := shown.withhold(got)
		if !bytes.Equal(got.Rows, want.Rows) || got.RowCount != want.RowCount || len(withheld) != len(step[0])-len(step[1]) {
			t.Errorf("%v: got %q without %v", step, got.Rows, withheld)
		}
	}
}

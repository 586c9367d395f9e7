package migrate

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

func TestEstimatesCoverTheRing(t *testing.T) {
	const quarter = "4611686018427387904"
	ten := types.AppendInt64(nil, 10)
	for tokens, want := range map[[2]string]int64{{"0", quarter}: 400, {quarter, "-" + quarter}: 200, {"5", "5"}: 100} {
		if got := extrapolate([][][]byte{{[]byte(tokens[0]), []byte(tokens[1]), ten, ten}}); got != want {
			t.Errorf("%v: got %d bytes, want %d", tokens, got, want)
		}
	}
}

func TestReplicasOf(t *testing.T) {
	for replication, want := range map[string]int{
		"{'class': 'SimpleStrategy', 'replication_factor': '3'}":        3,
		"{'class': 'NetworkTopologyStrategy', 'replication_factor': 3}": 5,
		"{'class': 'NetworkTopologyStrategy', 'dc1': '1'}":              1,
	} {
		if got := replicasOf(replication, map[string]int{"dc1": 4, "dc2": 2}); got != want {
			t.Errorf("%s: got %d, want %d", replication, got, want)
		}
	}
}

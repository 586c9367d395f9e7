package bench

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

func TestOrderOfPasses(t *testing.T) {
	own, peer := turn{s: &ownSystem{}, passes: 1}, turn{s: &ownSystem{label: "peer"}, passes: 1}
	for want, o := range map[string]CompareOptions{
		"peer*1 nodedb*1":                          {Peer: "x", Passes: 1},
		"nodedb*1 peer*2+half nodedb*1+half":       {Peer: "x", Passes: 2, Half: true},
		"peer*1 nodedb*1 nodedb*1 peer*2 nodedb*1": {Peer: "x", Passes: 3},
		"nodedb*1 peer*1 peer*1 nodedb*1":          {PeerBinary: "x", Passes: 2},
	} {
		var got []string
		for _, turn := range o.turns(own, peer) {
			text := fmt.Sprint(turn.s.name(), "*", turn.passes)
			if turn.half {
				text += "+half"
			}
			got = append(got, text)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}

func TestSpreadOfPairs(t *testing.T) {
	pass := func(system string, cpu float64) Pass {
		return Pass{system, &Report{Results: []Result{{Workload: "insert", InFlight: 64, ServerCPU: cpu}}}}
	}
	c := Comparison{Nodes: 1, Sync: "batch", PeerSync: "periodic", Builds: true, Passes: []Pass{
		pass("old", 10), pass("nodedb", 5), pass("nodedb", 40), pass("old", 20), pass("old", 40), pass("nodedb", 30),
	}}
	c.summarize("nodedb")
	var out strings.Builder
	if err := c.Print(&out); err != nil || !strings.Contains(out.String(), "0.75 (0.50 to 2.00)") || len(c.Verdicts) > 0 {
		t.Errorf("%v\n%s", err, out.String())
	}
	c.Passes = c.Passes[1:]
	if c.summarize("nodedb"); len(c.Spreads) > 0 {
		t.Errorf("a pass is missing, but there are pairs: %+v", c.Spreads)
	}
}

// Both binaries have the same name here, and are still told apart.
func TestCompareBuilds(t *testing.T) {
	loopback.Require(t)
	c, err := Compare(t.Context(), CompareOptions{
		Load:   Options{Workloads: []string{"insert"}, Ops: 500},
		Binary: nodedb(t), PeerBinary: nodedb(t), Prefix: prefix(81), Nodes: 1, Sync: "batch",
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(c.Spreads) != 1 || c.Spreads[0].Pairs != 2 || c.Spreads[0].Ops.Lowest <= 0 || c.PeerSync != "batch" {
		t.Errorf("%+v", c)
	}
}

package faults

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestAnotherWeight: nodes that are started again with another weight or rack get their share while clients write at QUORUM, and nothing acknowledged is lost; one of weight 0 owns
// nothing, and answers all the same.
func TestAnotherWeight(t *testing.T) {
	testscale.Require(t, testscale.CI)
	e := newElastic(t, 2)
	e.phase(t, "3 to 4", func() {
		n := e.c.Plan()
		e2e.Launch(t, n)
		e.in = append(e.in, n)
	})
	changed := e.in[3]
	for _, step := range []struct {
		flag, value string
		tokens      func(int) bool
	}{
		{"weight", "2", func(n int) bool { return n == 32 }},
		{"num-tokens", "8", func(n int) bool { return n > 0 && n <= 16 }},
		{"rack", "rack2", func(n int) bool { return n > 0 }},
		{"num-tokens", "0", func(n int) bool { return n == 32 }}, // by its weight again
		{"weight", "0", func(n int) bool { return n == 0 }},
	} {
		e.phase(t, step.flag+" "+step.value, func() {
			e2e.Kill(t, changed)
			if changed.Flags == nil {
				changed.Flags = map[string]string{}
			}
			changed.Flags[step.flag] = step.value
			e2e.Launch(t, changed)
			e.await(t, e.in[0], func(s *api.Status) bool {
				return slices.ContainsFunc(s.Nodes, func(r api.RingNode) bool {
					return r.Address == changed.Address && step.tokens(r.Tokens) && (step.flag != "rack" || r.Rack == step.value)
				})
			})
		})
	}
	e.load.Stop()
	if lost := e2e.Verify(t, e.c, e.load); lost > 0 {
		t.Errorf("%d acknowledged writes lost", lost)
	}
	for _, n := range e.in {
		if sum := e2e.Replica(t, n, "chaos", "still"); (sum.Rows == 0) != (n == changed) {
			t.Errorf("node %d holds %d rows", n.Index, sum.Rows)
		}
	}
	acked, unknown := e.load.Counts()
	t.Logf("%d acks, %d unknown; %s", acked, unknown, strings.Join(e.said, "; "))
}

// TestWeightsThatCannotBe: a weight that leaves too few nodes for the copies is not taken, and the log says why; the first node has to own something.
func TestWeightsThatCannotBe(t *testing.T) {
	testscale.Require(t, testscale.CI)
	loopback.Require(t)
	c := e2e.StartCluster(t, 3)
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE ks"+e2e.SimpleRF3, "CREATE TABLE ks.t (k int PRIMARY KEY)")
	n := c.Nodes[2]
	e2e.Kill(t, n)
	n.Flags = map[string]string{"weight": "0"}
	e2e.Launch(t, n)
	e2e.Eventually(t, func() string {
		return e2e.Not(strings.Contains(e2e.ReadLog(t, n), "fewer nodes than the replication factor"), "the reason in the log")
	})
	alone := localcluster.New(localcluster.Options{Binary: e2e.Binary(), Dir: t.TempDir(), Prefix: e2e.NewPrefix()}, 1).Nodes[0]
	for weight, want := range map[string]string{"0": "cannot bootstrap a cluster", "1e9": "1 is normal"} {
		if out, status := e2e.Run(t, nil, "start", "--listen", alone.Address, "--data", t.TempDir(), "--weight", weight); status == 0 || !strings.Contains(out, want) {
			t.Errorf("weight %s: status %d: %s", weight, status, fmt.Sprint(out))
		}
	}
}

package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
)

func (s *memStore) ApplySeries(batches []series.Batch, done func(error)) {
	var ms []row.Mutation
	for i := range batches {
		ms = batches[i].Mutations(ms)
	}
	s.Apply(ms, done)
}

func (s *pickyStore) ApplySeries([]series.Batch, func(error)) { panic("this test writes no points") }

// keys returns the sorted keys of the partitions that have rows.
func (s *memStore) keys() (keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.partitions {
		if len(p.rows) > 0 {
			keys = append(keys, string(p.key))
		}
	}
	slices.Sort(keys)
	return keys
}

// seriesKeys are enough to touch every range of a small cluster.
func seriesKeys() (keys []string) {
	for i := range 300 {
		keys = append(keys, fmt.Sprintf("s%03d", i))
	}
	return keys
}

func (m *testNode) writePoints(level consistency.Level, keys []string) error {
	var w series.BatchWriter
	w.Reset(testStorage)
	for _, k := range keys {
		w.Mutation(new(mutation(k, 1, "a", 10)))
	}
	ch := make(chan error, 1)
	m.coordinator.Write(context.Background(), &coordinator.WriteRequest{Level: level, Kind: coordinator.WriteUnloggedBatch,
		Points: []coordinator.Points{{Table: m.c.table, Batch: w.Batch, Timestamp: 10}}}, func(err error) { ch <- err })
	return <-ch
}

// keysWhere returns the seriesKeys whose replicas pass a test.
func keysWhere(view *view.View, test func(*vnodes.Replicas) bool) []string {
	place, _, _ := view.Placement("ks")
	return slices.DeleteFunc(seriesKeys(), func(k string) bool { return !test(place.Replicas(vnodes.PartitionToken([]byte(k)), nil)) })
}

func ownedKeys(view *view.View, node int) []string {
	return keysWhere(view, func(r *vnodes.Replicas) bool { return r.Contains(nodeID(node)) })
}

func TestPointsGoToTheirReplicasInOneMessage(t *testing.T) {
	for _, size := range []int{1, 3, 6} {
		bubble(t, size, min(size, 3), func(t *testing.T, c *testCluster) {
			if err := c.nodes[0].writePoints(consistency.All, seriesKeys()); err != nil {
				t.Fatal(err)
			}
			for i, m := range c.nodes {
				if got, want := m.store.keys(), ownedKeys(m.View(), i); !slices.Equal(got, want) {
					t.Errorf("node %d of %d has %v, want %v", i, size, got, want)
				}
				if got := c.sent(rpc.VerbPoints, i); got != min(i, 1) {
					t.Errorf("node %d of %d got %d messages", i, size, got)
				}
			}
		})
	}
}

// Four of six nodes answer, but some ranges have both of the others among their three replicas.
func TestPointsMeetTheirLevelInEveryRange(t *testing.T) {
	bubble(t, 6, 3, func(t *testing.T, c *testCluster) {
		first := c.nodes[0]
		c.lose(func(_, to, _ int) bool { return to == 2 || to == 3 })
		if _, ok := errors.AsType[*coordinator.Timeout](first.writePoints(consistency.Quorum, seriesKeys())); !ok {
			t.Error("QUORUM did not time out")
		}
		others := keysWhere(first.View(), func(r *vnodes.Replicas) bool { return !r.Contains(nodeID(2)) || !r.Contains(nodeID(3)) })
		if err := first.writePoints(consistency.Quorum, others); err != nil {
			t.Error(err)
		}
		c.kill(2, 3)
		if _, ok := errors.AsType[*coordinator.Unavailable](first.writePoints(consistency.Quorum, seriesKeys())); !ok {
			t.Error("QUORUM is not unavailable")
		}
	})
}

func TestMissedPointsBecomeHintsBySeries(t *testing.T) {
	bubble(t, 3, 1, func(t *testing.T, c *testCluster) {
		c.kill(2)
		if err := c.nodes[0].writePoints(consistency.Any, seriesKeys()); err != nil {
			t.Fatal(err)
		}
		var hinted []string
		for _, b := range c.nodes[0].hints[nodeID(2)] {
			m, _, err := row.DecodeMutation(b)
			if err != nil || len(m.Rows) != 1 {
				t.Fatal(m, err)
			}
			hinted = append(hinted, string(m.Key))
		}
		if slices.Sort(hinted); !slices.Equal(hinted, ownedKeys(c.nodes[0].View(), 2)) {
			t.Errorf("hints for %v", hinted)
		}
	})
}

// The coordinator learns from a refusal that a node is joining. Its series then have to reach the old and the new replicas.
func TestPointsAreSplitAgainAfterARingChange(t *testing.T) {
	bubble(t, 4, 2, func(t *testing.T, c *testCluster) {
		ms := members(4)
		ms[3].State = vnodes.StateJoining
		joining := viewOf(t, 9, 2, ms...)
		for _, m := range c.nodes {
			m.setView(joining)
		}
		c.nodes[0].setView(viewOf(t, 3, 2, ms[:3]...))
		if err := c.nodes[0].writePoints(consistency.All, seriesKeys()); err != nil {
			t.Fatal(err)
		}
		for i, m := range c.nodes {
			if got, want := m.store.keys(), ownedKeys(joining, i); len(want) == 0 || !slices.Equal(got, want) {
				t.Errorf("node %d has %v, want %v", i, got, want)
			}
		}
		c.lose(func(_, to, _ int) bool { return to == 3 })
		if err := c.nodes[0].writePoints(consistency.Quorum, seriesKeys()); err == nil {
			t.Error("QUORUM of two was met without the new replica")
		}
	})
}

func TestPointsRespectThePurgeHorizon(t *testing.T) {
	bubble(t, 2, 2, func(t *testing.T, c *testCluster) {
		sealed := *c.nodes[1].View()
		sealed.Horizons = row.Horizons{Epoch: 4, Tables: map[row.StorageID]row.Horizon{testStorage: {Closed: 10, Sealed: 10, Agreed: 10}}}
		c.nodes[1].setView(&sealed)
		if c.nodes[1].writePoints(consistency.One, seriesKeys()) == nil {
			t.Error("a coordinator admitted points at its horizon")
		}
		if c.nodes[0].writePoints(consistency.All, seriesKeys()) == nil {
			t.Error("a replica acknowledged points that it ignores")
		}
		if got := c.nodes[1].store.keys(); len(got) > 0 {
			t.Errorf("a replica stored points at its horizon: %v", got)
		}
	})
}

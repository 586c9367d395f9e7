package spans

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// newSurvey returns an empty table of one span, on a ring with a replication factor of 3.
func newSurvey(nodes int) tableSurvey {
	var members []vnodes.Node
	for i := range nodes {
		n := vnodes.Node{ID: vnodes.HostID{byte(i + 1)}, DC: "dc", Rack: "r", Weight: 16}
		n.Tokens = vnodes.ChooseTokens(vnodes.NewRing(1, members), &n, uint64(i))
		members = append(members, n)
	}
	return tableSurvey{
		ordered: &schema.Ordered{Shards: 1, Spans: vnodes.Spans{{End: vnodes.MaxToken}}},
		ring:    vnodes.NewRing(1, members).Place(vnodes.Replication{Factor: 3}),
		counts:  [2]bool{true, true}, spanSize: math.Inf(1),
	}
}

// at returns the place behind a partition. All have the same token.
func at(i int) vnodes.Boundary {
	key := fmt.Sprintf(" a long prefix %016x", i)
	return vnodes.Boundary{Token: (&schema.Ordered{Shards: 1}).TokenIn(0, []byte(key)), Key: key}
}

// settle applies plans until there is none, and returns how many moves that took.
func (s *tableSurvey) settle(t *testing.T) (moved int) {
	t.Helper()
	for range 50 {
		moves := plan(*s)
		if moves == nil {
			return moved
		}
		spans := s.ordered.Spans
		for _, m := range moves {
			spans = spans.Move(m.Range, m.To)
		}
		s.ordered, moved = &schema.Ordered{Shards: 1, Spans: spans.Settled()}, moved+len(moves)
	}
	t.Fatalf("the spans still move after %d moves", moved)
	return moved
}

// highestToMean counts the load of each node without the planner.
func (s *tableSurvey) highestToMean(measure, nodes int) float64 {
	load, highest, total := map[vnodes.HostID]float64{}, 0.0, 0.0
	for _, p := range s.points {
		for _, n := range s.ring.Replicas(s.ordered.Spans[s.ordered.Spans.Find(p.at.Token, []byte(p.at.Key))].At, nil).Old {
			load[n.ID] += p.weight[measure]
			highest, total = max(highest, load[n.ID]), total+p.weight[measure]
		}
	}
	return highest / (total / float64(nodes))
}

// Bytes crowd at the low keys, and requests around another place.
func TestSkewedKeysAreBalanced(t *testing.T) {
	const nodes = 12
	s, random := newSurvey(nodes), rand.New(rand.NewPCG(1, 1))
	s.spanSize = 1000
	for range 4000 {
		s.points = append(s.points,
			point{at(int(math.Pow(random.Float64(), 6) * 1e15)), weight{inBytes: 1}},
			point{at(int(5e14 + random.NormFloat64()*1e6)), weight{inRequests: 1}})
	}
	moves := s.settle(t)
	bytes, requests := s.highestToMean(inBytes, nodes), s.highestToMean(inRequests, nodes)
	summary := fmt.Sprintf("after %d moves, %d spans: %.2f times the mean of bytes, and %.2f of requests", moves, len(s.ordered.Spans), bytes, requests)
	if t.Log(summary); bytes > 1.25 || requests > 1.25 {
		t.Error("that is too uneven")
	}
}

// A partition that is larger than a span cannot be divided.
func TestOnePartitionStaysWhole(t *testing.T) {
	s := newSurvey(6)
	s.spanSize, s.points = 100, []point{{at(7), weight{1000, 1000}}}
	if moves := s.settle(t); moves > 1 {
		t.Errorf("it took %d moves", moves)
	}
}

// Where all nodes hold everything, large spans are still split, so that a node that joins can take some.
func TestLargeSpansSplitAndSmallOnesMerge(t *testing.T) {
	s := newSurvey(3)
	s.spanSize = 100
	for i := range 1000 {
		s.points = append(s.points, point{at(i), weight{inBytes: 1}})
	}
	s.settle(t)
	p := newPlanner(s)
	for i := range p.spans {
		if size := p.weigh(p.spans.Range(i))[inBytes]; size > 100 || size < 25 {
			t.Errorf("span %d has %v bytes", i, size)
		}
	}
	s.points, s.filling = s.points[:40], true
	if moves := plan(s); moves != nil {
		t.Errorf("the spans of a table that is being filled move: %v", moves)
	}
	s.filling, s.awaits = false, true
	if moves := plan(s); moves != nil {
		t.Errorf("the spans of a table that is being restored merge: %v", moves)
	}
	s.awaits = false
	if s.settle(t); len(s.ordered.Spans) != 1 {
		t.Errorf("the spans of a small table are %v", s.ordered.Spans)
	}
}

func TestNothingMovesToAFullDisk(t *testing.T) {
	s := newSurvey(6)
	s.spare = map[vnodes.HostID]float64{}
	for i := range 6 {
		s.spare[vnodes.HostID{byte(i + 1)}] = 1
	}
	for i := range 1000 {
		s.points = append(s.points, point{at(i), weight{inBytes: 1}})
	}
	if moves := plan(s); moves != nil {
		t.Errorf("the plan is %v", moves)
	}
}

// Partitions 1 to 100 have a byte each, and 40 has 300 more. They differ by token, or only by key.
func TestDivideIsolatesALargePartition(t *testing.T) {
	for name, place := range map[string]func(i int) vnodes.Boundary{
		"tokens": func(i int) vnodes.Boundary { return vnodes.Boundary{Token: vnodes.Token(i * i), Key: "k"} },
		"keys":   func(i int) vnodes.Boundary { return vnodes.Boundary{Token: 7, Key: fmt.Sprintf("prefix/%03d.", i)} },
	} {
		in := func(r vnodes.Range) (list []int) {
			for i := 1; i <= 100; i++ {
				if r.Holds(place(i).Token, []byte(place(i).Key)) {
					list = append(list, i)
				}
			}
			return list
		}
		m := ruler{
			sizeOf: func(r vnodes.Range) (uint64, error) {
				if slices.Contains(in(r), 40) {
					return uint64(len(in(r))) + 300, nil
				}
				return uint64(len(in(r))), nil
			},
			endsOf: func(r vnodes.Range) (_, _ vnodes.Boundary, _ error) {
				return place(slices.Min(in(r))), place(slices.Max(in(r))), nil
			},
		}
		var got []uint64
		pieces := m.divide(vnodes.RangeBetween(vnodes.FirstBoundary, vnodes.LastBoundary), 400, 4)
		for _, p := range pieces {
			got = append(got, p.Bytes)
		}
		if !slices.Equal(got, []uint64{39, 301, 60}) || pieces[2].End != place(100) {
			t.Errorf("by %s, the pieces are %v", name, pieces)
		}
	}
}

// The table begins on a member that is down. Once it is balanced, no failure or return moves anything.
func TestPlansWithMembersDown(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const nodes = 7
	s := newSurvey(nodes)
	s.spanSize = 100
	for i := range 1000 {
		s.points = append(s.points, point{at(i), weight{inBytes: 1}})
	}
	first := s.ring.Replicas(0, nil).Old
	for _, s.members = range []presence{{first[0].ID: down, first[1].ID: down}, {first[0].ID: blocking}} {
		if moves := plan(s); moves != nil {
			t.Errorf("with %v, the plan is %v", s.members, moves)
		}
	}
	other := vnodes.HostID{1}
	for vnodes.Includes(first, other) {
		other[0]++
	}
	s.members = presence{first[0].ID: down, other: down}
	s.settle(t)
	if p := newPlanner(s); len(p.spans) < 10 || p.load[p.index[other]] != (weight{}) {
		t.Errorf("there are %d spans, and a member that is down got %v", len(p.spans), p.load[p.index[other]])
	}
	for round := range 3 {
		for i := range byte(nodes) {
			s.members = presence{{1 + i}: down, {1 + (i+5)%nodes}: down}
			if moves := s.settle(t); round > 1 && moves > 0 {
				t.Errorf("%d moves in round %d", moves, round)
			}
		}
	}
	if ratio := s.highestToMean(inBytes, nodes); ratio > 1.25 {
		t.Errorf("a node has %.2f times the mean", ratio)
	}
}

func TestATableInTransitionSplitsOnlyOvergrownSpans(t *testing.T) {
	s := newSurvey(6)
	s.spanSize, s.inTransition = 100, true
	for i := range 600 {
		s.points = append(s.points, point{at(i), weight{inBytes: 1}})
	}
	if moves := s.settle(t); moves != 1 {
		t.Errorf("it took %d moves", moves)
	}
}

func TestTheLargestCopyOfASpanCounts(t *testing.T) {
	spans := vnodes.Spans{{End: vnodes.MaxToken}}.Move(vnodes.RangeBetween(at(5), vnodes.LastBoundary), 1).Settled()
	copies := largestCopies(&schema.Table{Ordered: &schema.Ordered{Spans: spans}}, []*report{
		{Pieces: []piece{{End: at(5), Bytes: 4}, {End: at(9), Bytes: 7}}},
		nil,
		{Pieces: []piece{{End: at(2), Bytes: 3}, {End: at(5), Bytes: 3}, {End: at(6), Bytes: 1}}},
	})
	if bytesOf(copies[0]) != 6 || bytesOf(copies[1]) != 7 {
		t.Errorf("the pieces are %v", copies)
	}
}

package spans

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// newSurvey returns an empty table of one span, on a ring with a replication factor of 3.
func newSurvey(nodes int) survey {
	var members []vnodes.Node
	for i := range nodes {
		n := vnodes.Node{ID: vnodes.HostID{byte(i + 1)}, DC: "dc", Rack: "r", Weight: 16}
		n.Tokens = vnodes.ChooseTokens(vnodes.NewRing(1, members), &n, uint64(i))
		members = append(members, n)
	}
	return survey{
		ordered: &schema.Ordered{Shards: 1, Spans: vnodes.Spans{{End: vnodes.MaxToken}}},
		ring:    vnodes.NewRing(1, members).Place(vnodes.Replication{Factor: 3}),
		counts:  [2]bool{true, true}, spanSize: math.Inf(1),
	}
}

// settle applies plans until there is none, and returns how many moves that took.
func (s *survey) settle(t *testing.T) (moved int) {
	t.Helper()
	for range 50 {
		moves := plan(*s)
		if moves == nil {
			return moved
		}
		spans := s.ordered.Spans
		for _, m := range moves {
			spans = spans.Move(vnodes.Range{Start: m.Start, End: m.End}, m.To)
		}
		s.ordered, moved = &schema.Ordered{Shards: 1, Spans: spans.Settled()}, moved+len(moves)
	}
	t.Fatalf("the spans still move after %d moves", moved)
	return moved
}

// highestToMean counts the load of each node without the planner.
func (s *survey) highestToMean(measure, nodes int) float64 {
	load, highest, total := map[vnodes.HostID]float64{}, 0.0, 0.0
	for _, p := range s.points {
		for _, n := range s.ring.Replicas(s.ordered.Spans[s.ordered.Spans.Find(p.token)].At).Old {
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
			point{vnodes.Token(math.Pow(random.Float64(), 6) * 1e15), weight{inBytes: 1}},
			point{vnodes.Token(5e14 + random.NormFloat64()*1e6), weight{inRequests: 1}})
	}
	moves := s.settle(t)
	bytes, requests := s.highestToMean(inBytes, nodes), s.highestToMean(inRequests, nodes)
	summary := fmt.Sprintf("after %d moves, %d spans: %.2f times the mean of bytes, and %.2f of requests", moves, len(s.ordered.Spans), bytes, requests)
	if t.Log(summary); bytes > 1.25 || requests > 1.25 {
		t.Error("that is too uneven")
	}
}

// Keys with one long prefix, and a partition that is larger than a span, are one token.
func TestOneTokenStaysWhole(t *testing.T) {
	s := newSurvey(6)
	s.spanSize, s.points = 100, []point{{7, weight{1000, 1000}}}
	if moves := s.settle(t); moves > 1 {
		t.Errorf("it took %d moves", moves)
	}
}

// Where all nodes hold everything, large spans are still split, so that a node that joins can take some.
func TestLargeSpansSplitAndSmallOnesMerge(t *testing.T) {
	s := newSurvey(3)
	s.spanSize = 100
	for i := range 1000 {
		s.points = append(s.points, point{vnodes.Token(i), weight{inBytes: 1}})
	}
	s.settle(t)
	p := newPlanner(s)
	for i := range p.spans {
		if size := p.weigh(p.spans.Range(i))[inBytes]; size > 100 || size < 25 {
			t.Errorf("span %d has %v bytes", i, size)
		}
	}
	s.points = s.points[:40]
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
		s.points = append(s.points, point{vnodes.Token(i), weight{inBytes: 1}})
	}
	if moves := plan(s); moves != nil {
		t.Errorf("the plan is %v", moves)
	}
}

func TestDivideIsolatesALargeToken(t *testing.T) {
	size := func(r vnodes.Range) uint64 { // the tokens 1 to 100 have a byte each, and 40 has 300 more
		bytes := uint64(min(max(r.End, 0), 100))
		if r.End >= 40 {
			bytes += 300
		}
		return bytes
	}
	got := fmt.Sprint(divide(vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}, 400, 4, size))
	if want := "[{0 39 39} {0 40 301} {0 9223372036854775807 60}]"; got != want {
		t.Errorf("the pieces are %s, want %s", got, want)
	}
}

package topology

import (
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Nodes 1 to 3 are in the east, 4 to 6 in the west, and 7 is farther away.
func TestRoutes(t *testing.T) {
	pick := func(digits string) (list []*vnodes.Node) {
		for _, d := range digits {
			dc := []string{"east", "west", "far"}[(d-'1')/3]
			list = append(list, &vnodes.Node{ID: vnodes.HostID{byte(d)}, Address: string(d), DC: dc})
		}
		return list
	}
	distance := map[string]time.Duration{"east": 80 * time.Millisecond, "far": 200 * time.Millisecond}
	for name, c := range map[string]struct{ self, old, new, from, down, want string }{
		"a replacement":              {"6", "71245", "71246", "7124", "5", "4127"},
		"the leader of a new DC":     {"5", "12", "15246", "12", "", "12"},
		"a follower":                 {"4", "12", "15246", "12", "", "after 5: 12"},
		"the leader is down":         {"4", "12", "15246", "12", "5", "12"},
		"a distant replica departs":  {"5", "124", "524", "1", "", "from 4: 1"},
		"and the neighbor is down":   {"5", "124", "524", "1", "4", "1"},
		"a DC is dropped":            {"5", "145", "45", "1", "", "after 4: 1"},
		"one DC keeps its own order": {"3", "21", "213", "21", "", "21"},
	} {
		self, replicas := pick(c.self)[0], &vnodes.Replicas{Old: pick(c.old), New: pick(c.new)}
		task := &streamTask{from: pick(c.from), stays: vnodes.Includes(replicas.Old, self.ID), replicas: replicas}
		r, got := routeOf(task, self, distance, func(n *vnodes.Node) bool { return !strings.Contains(c.down, n.Address) }), ""
		if r.neighbor != nil {
			got = map[bool]string{true: "after ", false: "from "}[r.follows] + r.neighbor.Address + ": "
		}
		for _, s := range r.sources {
			got += s.Address
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// The parts of a route cover its range, and none of them has the sum of the whole.
func TestPartsCoverTheRange(t *testing.T) {
	ring := vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}
	for _, c := range []struct {
		span  vnodes.Range
		bytes uint64
		want  int
	}{
		{ring, 1 << 40, ringParts}, {ring, 5 * partBytes, 4}, {ring, partBytes, 1},
		{vnodes.Range{Start: -7, End: 1 << 62}, 1 << 40, 4}, {vnodes.Range{Start: 0, End: 1 << 59}, 1 << 40, 1},
	} {
		small := stream.Summary{Small: true, Items: 1}
		r := route{
			streamTask: &streamTask{table: &schema.Table{}, span: c.span},
			sources:    []source{{found: small}, {found: stream.Summary{Bytes: c.bytes}}},
		}
		parts, at := r.parts(), c.span.Start
		for _, p := range parts {
			if p.span.Start != at || p.span.End <= at || len(parts) > 1 && p.sources[0].addsNoRows(small) {
				t.Errorf("%v: the part %v follows %d, with %+v", c.span, p.span, at, p.sources[0].found)
			}
			at = p.span.End
		}
		if len(parts) != c.want || at != c.span.End {
			t.Errorf("%v of %d bytes: %d parts up to %d, want %d", c.span, c.bytes, len(parts), at, c.want)
		}
	}
}

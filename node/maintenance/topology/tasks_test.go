package topology

import (
	"fmt"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// member is a node of a test.
func member(i int, state vnodes.NodeState, tokens ...vnodes.Token) vnodes.Node {
	return vnodes.Node{ID: vnodes.HostID{15: byte(i)}, Address: "10.0.0.1", DC: "dc1", Rack: "r1", Weight: len(tokens), State: state, Tokens: tokens}
}

// A target streams from every departing replica. It streams from a quorum if no replica departs, or one of them is lost.
func TestWhomANewOwnerCopies(t *testing.T) {
	nodes := make([]*vnodes.Node, 6)
	for i := range nodes {
		n := member(i, vnodes.StateNormal, vnodes.Token(100*i))
		n.Address = fmt.Sprint(i)
		nodes[i] = &n
	}
	three, local := vnodes.Replication{Factor: 3}, vnodes.Replication{Datacenters: map[string]int{"dc1": 3}}
	for name, c := range map[string]struct {
		old, new, applied, want string // digits of nodes; want "": it waits, no: nothing to copy
		rep                     vnodes.Replication
		gone                    []string
	}{
		"the source alone":                       {"123", "124", "1234", "3", three, nil},
		"two give":                               {"123", "145", "123", "23", three, nil},
		"others don't matter":                    {"123", "124", "3", "3", three, nil},
		"the source has not applied the step":    {"123", "124", "124", "", three, nil},
		"one of two sources has not":             {"123", "145", "12", "", three, nil},
		"the source is permanently lost":         {"123", "124", "12", "12", three, []string{"3"}},
		"and one of the others is down":          {"123", "124", "1", "", three, []string{"3"}},
		"the only copy is permanently lost":      {"1", "2", "2", "-", vnodes.Replication{Factor: 1}, []string{"1"}},
		"of two copies one is permanently lost":  {"12", "13", "1", "1", vnodes.Replication{Factor: 2}, []string{"2"}},
		"of two sources one is permanently lost": {"123", "145", "12", "12", three, []string{"3"}},
		"none departs":                           {"12", "123", "123", "12", three, nil},
		"none departs, one of two is down":       {"12", "123", "13", "", three, nil},
		"none departs, one of three is down":     {"123", "1234", "12", "12", vnodes.Replication{Factor: 5}, nil},
		"more take than give":                    {"123", "1245", "123", "123", three, nil},
		"more give than take":                    {"123", "14", "123", "23", three, nil},
		"one gives, nobody takes":                {"123", "12", "123", "3", three, nil},
		"one gives that is gone":                 {"123", "12", "12", "2", three, []string{"3"}},
		"nothing moves":                          {"123", "321", "123", "no", three, nil},
		"none departs, counted by datacenters":   {"123", "1234", "13", "13", local, nil},
	} {
		pick := func(digits string) (list []*vnodes.Node) {
			for _, d := range digits {
				list = append(list, nodes[d-'0'])
			}
			return list
		}
		applied := map[vnodes.HostID]bool{}
		for _, m := range pick(c.applied) {
			applied[m.ID] = true
		}
		r := &vnodes.Replicas{Old: pick(c.old), New: pick(c.new)}
		self := r.New[0]
		for _, m := range r.New {
			if !vnodes.Includes(r.Old, m.ID) {
				self = m
			}
		}
		move := vnodes.RangeMove{Replicas: r, Replication: c.rep}
		if move.IsTarget(self) != (c.want != "no") {
			t.Errorf("%s: %s copies: %v", name, self.Address, c.want == "no")
		}
		if c.want == "no" {
			continue
		}
		from, err := move.Sources(self, func(m *vnodes.Node) bool { return applied[m.ID] }, func(m *vnodes.Node) bool { return slices.Contains(c.gone, m.Address) })
		got := ""
		for _, m := range from {
			got += m.Address
		}
		if got == "" && err == nil {
			got = "-"
		}
		if got != c.want {
			t.Errorf("%s: copies %q, want %q (%v)", name, got, c.want, err)
		}
	}
}

// A streamed range counts while it has the same replicas in every ring, even if it is split. It no longer counts after a
// ring with other replicas, or after a skipped ring.
func TestWhatWasCopiedCounts(t *testing.T) {
	table := &schema.Table{Storage: 7}
	task := func(start, end vnodes.Token, replicaSets string) streamTask {
		return streamTask{table: table, span: vnodes.Range{Start: start, End: end}, replicaSets: replicaSets}
	}
	whole, left, right := task(0, 100, "a>b"), task(0, 40, "a>b"), task(40, 100, "a>b")
	ring := func(tasks ...streamTask) func() []streamTask { return func() []streamTask { return tasks } }
	for name, one := range map[string]struct {
		then func(c *streamedRanges)
		want bool
	}{
		"nothing came":           {func(*streamedRanges) {}, true},
		"others begin":           {func(c *streamedRanges) { c.follow(2, true, ring(left, right)) }, true},
		"other owners":           {func(c *streamedRanges) { c.follow(2, true, ring(task(0, 100, "a>c"))) }, false},
		"called off and again":   {func(c *streamedRanges) { c.follow(2, true, ring()); c.follow(3, true, ring(whole)) }, false},
		"called off in one part": {func(c *streamedRanges) { c.follow(2, true, ring(left)); c.follow(3, true, ring(whole)) }, false},
		"a ring was left out":    {func(c *streamedRanges) { c.follow(3, false, ring(whole)) }, false},
	} {
		c := &streamedRanges{}
		c.follow(1, true, ring(whole))
		c.add(1, &whole)
		if one.then(c); c.has(&whole) != one.want {
			t.Errorf("%s: %v, want %v", name, !one.want, one.want)
		}
	}
	c := &streamedRanges{}
	c.follow(2, true, ring(whole))
	if c.add(1, &whole); c.has(&whole) {
		t.Error("a copy that began under an older ring counts")
	}
}

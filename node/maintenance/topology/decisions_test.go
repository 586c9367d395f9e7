package topology

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	normal      = vnodes.StateNormal
	waiting     = vnodes.StateWaiting
	joining     = vnodes.StateJoining
	joiningRead = vnodes.StateJoiningRead
	leaving     = vnodes.StateLeaving
	removing    = vnodes.StateRemoving
)

type states = []vnodes.NodeState

func host(i int) vnodes.HostID { return vnodes.HostID{15: byte(i)} }

// clusterOf returns members 1, 2, ... with one token each, and a keyspace "ks" with one table.
func clusterOf(factor int, all ...vnodes.NodeState) *metalog.State {
	st := &metalog.State{Catalog: &schema.Catalog{Keyspaces: map[string]*schema.Keyspace{"ks": {
		Name: "ks", Replication: vnodes.Replication{Factor: factor},
		Tables: schema.NewTableSet(&schema.Table{Keyspace: "ks", Name: "t"}),
	}}}}
	var nodes []vnodes.Node
	for i, state := range all {
		n := member(i+1, state, vnodes.Token(100*(i+1)))
		n.Address = fmt.Sprint(i + 1)
		nodes = append(nodes, n)
		st.Members = append(st.Members, metalog.Member{Node: n})
	}
	st.Ring = vnodes.NewRing(1, nodes)
	return st
}

func stepOf(i int, from, to vnodes.NodeState) *metalog.Step {
	return &metalog.Step{Host: host(i), From: from, To: to}
}

func TestDecommissionStep(t *testing.T) {
	tokenless := clusterOf(2, normal, normal)
	tokenless.Members[0].Tokens = nil
	for name, c := range map[string]struct {
		st                    *metalog.State
		down, cancel, refused bool
		want                  *metalog.Step
	}{
		"normal":          {st: clusterOf(1, normal, normal), want: stepOf(1, normal, leaving)},
		"down":            {st: clusterOf(1, normal, normal), down: true, refused: true},
		"unknown":         {st: clusterOf(1), refused: true},
		"joining":         {st: clusterOf(1, joining, normal), refused: true},
		"waiting":         {st: clusterOf(1, waiting, normal), refused: true},
		"being removed":   {st: clusterOf(1, removing, normal), refused: true},
		"already leaving": {st: clusterOf(1, leaving, normal), down: true},
		"too few remain":  {st: clusterOf(2, normal, normal), refused: true},
		"no tokens":       {st: tokenless, want: stepOf(1, normal, leaving)},
		"cancel":          {st: clusterOf(2, leaving, normal), down: true, cancel: true, want: stepOf(1, leaving, normal)},
	} {
		step, err := decommissionStep(c.st, host(1), !c.down, c.cancel)
		if !reflect.DeepEqual(step, c.want) || errors.Is(err, metalog.ErrInvalid) != c.refused {
			t.Errorf("%s: got %+v, %v; want %+v, refused %t", name, step, err, c.want, c.refused)
		}
	}
}

func TestCancelSteps(t *testing.T) {
	st := clusterOf(1, normal, waiting, joining, leaving, removing, normal)
	st.Members[5].Next = &vnodes.Place{Rack: "r2", Weight: 7}
	back := stepOf(6, normal, normal)
	back.Place = &vnodes.Place{Rack: "r1", Weight: 1, Tokens: []vnodes.Token{600}}
	want := []metalog.Step{*stepOf(3, joining, waiting), *stepOf(4, leaving, normal), *back}
	if got := cancelSteps(st); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestDecideRemoval(t *testing.T) {
	for _, c := range []struct {
		members  states
		up, down removalAction
	}{
		{nil, removeAtOnce, removeAtOnce},
		{states{waiting}, removeAtOnce, removeAtOnce},
		{states{joining}, removeAtOnce, removeAtOnce},
		{states{joiningRead}, revertJoinFirst, revertJoinFirst},
		{states{normal}, removalRefused, beginRemoval},
		{states{leaving}, removalRefused, beginRemoval},
		{states{removing}, alreadyRemoving, alreadyRemoving},
	} {
		for alive, want := range map[bool]removalAction{true: c.up, false: c.down} {
			wantStep := &metalog.Step{}
			if to, ok := map[removalAction]vnodes.NodeState{revertJoinFirst: waiting, beginRemoval: removing}[want]; ok {
				wantStep = stepOf(1, c.members[0], to)
			}
			got, step, err := decideRemoval(clusterOf(1, c.members...), host(1), alive)
			refused := errors.Is(err, metalog.ErrInvalid)
			if got != want || !reflect.DeepEqual(&step, wantStep) || refused != (want == removalRefused) {
				t.Errorf("%v, alive %t: got %d, %+v, %v; want %d, %+v", c.members, alive, got, step, err, want, wantStep)
			}
		}
	}
}

func TestCheckEnoughNodes(t *testing.T) {
	type state = *metalog.State
	perDatacenter := func(factors map[string]int) func(state) {
		return func(st state) {
			st.Members[2].DC = "dc2"
			st.Catalog.Keyspaces["ks"].Replication = vnodes.Replication{Datacenters: factors}
		}
	}
	internal := func(st state) {
		st.Catalog.Keyspaces["ks"].Factors = schema.FactorsAutomatic
	}
	for name, c := range map[string]struct {
		factor  int
		third   vnodes.NodeState
		change  func(state)
		refused bool
	}{
		"enough remain":           {2, normal, nil, false},
		"one too few":             {3, normal, nil, true},
		"too few already":         {4, normal, nil, false},
		"a joining node counts":   {2, joining, nil, false},
		"a leaving node does not": {2, leaving, nil, true},
		"nor a waiting node":      {2, waiting, nil, true},
		"nor one that goes to 0":  {2, normal, func(st state) { st.Members[2].Next = &vnodes.Place{} }, true},
		"no tables":               {3, normal, func(st state) { st.Catalog.Keyspaces["ks"].Tables = schema.TableSet{} }, false},
		"internal keyspace":       {3, normal, internal, false},
		"own datacenter is full":  {0, normal, perDatacenter(map[string]int{"dc1": 2}), true},
		"another one is full":     {0, normal, perDatacenter(map[string]int{"dc1": 1, "dc2": 1}), false},
	} {
		st := clusterOf(c.factor, normal, normal, c.third)
		if c.change != nil {
			c.change(st)
		}
		if err := checkEnoughNodes(st, &st.Members[0]); errors.Is(err, metalog.ErrInvalid) != c.refused {
			t.Errorf("%s: got %v, want refused %t", name, err, c.refused)
		}
	}
}

func TestIsLost(t *testing.T) {
	for _, c := range []struct {
		self, other             vnodes.NodeState
		listed, reachable, want bool
	}{
		{self: normal, other: removing, reachable: true, want: true},
		{self: joining, other: normal, listed: true, want: true},
		{self: joiningRead, other: normal, listed: true, want: true},
		{self: joining, other: normal, listed: true, reachable: true},
		{self: joining, other: normal},
		{self: normal, other: normal, listed: true},
	} {
		st := clusterOf(1, c.self, c.other)
		without := []string{"9"}
		if c.listed {
			without = append(without, "2")
		}
		if isLost(st, host(1), &st.Members[1].Node, without, func(vnodes.HostID) bool { return c.reachable }) != c.want {
			t.Errorf("%+v: got %t", c, !c.want)
		}
	}
}

func TestStreamTasksOfOneChange(t *testing.T) {
	all := map[vnodes.HostID]bool{host(1): true, host(2): true, host(3): true}
	for name, c := range map[string]struct {
		st   *metalog.State
		self int
		want string
	}{
		"join":           {clusterOf(1, normal, joining, normal), 2, "100-200 from 3 stays false;"},
		"not a target":   {clusterOf(1, normal, joining, normal), 1, ""},
		"decommission":   {clusterOf(1, normal, leaving, normal), 3, "100-200 from 2 stays false;"},
		"only copy lost": {clusterOf(1, normal, removing, normal), 3, ""},
	} {
		tasks, err := streamTasks(c.st, host(c.self), all, isRemoving)
		got := ""
		for _, task := range tasks {
			got += fmt.Sprintf("%d-%d from %s stays %t;", task.span.Start, task.span.End, task.from[0].Address, task.stays)
		}
		if got != c.want || err != nil {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
}

// In random clusters, the targets are the nodes with tasks, and each node streams every range that it gains. A node
// whose source has not applied the ring either gets no tasks and an error, or does without that source.
func TestStreamTasksAndTargetsAgree(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		members := states{normal}
		applied := map[vnodes.HostID]bool{host(1): true}
		for range 1 + random.IntN(5) {
			members = append(members, states{normal, normal, joining, leaving}[random.IntN(4)])
			applied[host(len(members))] = true
		}
		st := clusterOf(1+random.IntN(4), members...)
		withTasks := map[vnodes.HostID]bool{}
		for _, m := range st.Members {
			if checkTasks(t, st, m.ID, applied) > 0 {
				withTasks[m.ID] = true
			}
		}
		if got := targets(st, nil); !maps.Equal(got, withTasks) {
			t.Fatalf("%v: the targets are %v, but %v have tasks", members, got, withTasks)
		}
		st.Catalog.Keyspaces["ks"].Tables = schema.TableSet{}
		if got := targets(st, nil); len(got) > 0 {
			t.Fatalf("%v: a keyspace without tables has the targets %v", members, got)
		}
	}
}

// checkTasks checks the tasks of one node, and returns their number.
func checkTasks(t *testing.T, st *metalog.State, self vnodes.HostID, applied map[vnodes.HostID]bool) int {
	t.Helper()
	tasks, err := streamTasks(st, self, applied, isRemoving)
	if err != nil {
		t.Fatal(err)
	}
	for _, rr := range st.Ring.Place(st.Catalog.Keyspaces["ks"].Replication).Ranges() {
		was, will := vnodes.Includes(rr.Replicas.Old, self), vnodes.Includes(rr.Replicas.New, self)
		i := slices.IndexFunc(tasks, func(task streamTask) bool { return task.span == rr.Range })
		if i < 0 && will && !was || i >= 0 && (!will || tasks[i].stays != was) {
			t.Fatalf("range %v, old replica %t, new replica %t: tasks %+v", rr.Range, was, will, tasks)
		}
	}
	for _, task := range tasks {
		late := task.from[0].ID
		others := maps.Clone(applied)
		delete(others, late)
		rest, err := streamTasks(st, self, others, isRemoving)
		usesLate := slices.ContainsFunc(rest, func(task streamTask) bool { return vnodes.Includes(task.from, late) })
		if usesLate || err != nil && rest != nil || err == nil && len(rest) != len(tasks) {
			t.Fatalf("source %v has not applied the ring: got %+v, %v", late, rest, err)
		}
	}
	return len(tasks)
}

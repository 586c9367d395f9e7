package metalog

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file is a model of concurrent topology changes. From a cluster of two datacenters it tries every change in every
// state that can be reached, through the real Apply. A proposer judges its entry at the state that the entry follows, so
// these sequences are all the interleavings there are. The judge is the real placement.

// modelChange is something that an operator or a node may propose.
type modelChange struct {
	name  string
	entry Entry
}

func replicationChange(op schema.Op, factors ...string) []byte {
	ch := &schema.Change{Op: op, Keyspace: "ks", Class: "NetworkTopologyStrategy", Replication: map[string]string{}}
	for i := 0; i < len(factors); i += 2 {
		ch.Replication[factors[i]] = factors[i+1]
	}
	return ch.Append(nil)
}

func tableChange() []byte {
	key := []schema.ColumnDef{{Name: "k", Type: "int", Kind: schema.PartitionKey}}
	return (&schema.Change{Op: schema.CreateTable, Keyspace: "ks", Name: "t", ID: [16]byte{1}, Columns: key}).Append(nil)
}

// modelStart has node 1 in east, 2 and 3 in west, 4 waiting in north, and a keyspace without tables in west.
func modelStart(t *testing.T) (s *State) {
	node := func(i int, dc string) vnodes.Node {
		return vnodes.Node{ID: host(i), Address: ip(i), DC: dc, Rack: "r", Weight: 1, Tokens: []vnodes.Token{vnodes.Token(i) << 58}}
	}
	for i, e := range []Entry{
		{Kind: EntryFound, Found: &Founding{Name: "test", Nodes: []vnodes.Node{node(1, "east"), node(2, "west"), node(3, "west")}}},
		{Kind: EntryAddMember, Node: node(4, "north")},
		{Kind: EntrySchema, Change: replicationChange(schema.CreateKeyspace, "west", "1")},
	} {
		e.ID = proposalID(i)
		next, _, err := Apply(s, &e)
		if err != nil {
			t.Fatal(err)
		}
		s = next.withRing()
	}
	return s
}

func modelChanges(s *State) []modelChange {
	list := []modelChange{
		{"the move ends", Entry{Kind: EntrySettle, Ring: s.RingEpoch}},
		{"CREATE TABLE", Entry{Kind: EntrySchema, Change: tableChange()}},
	}
	for _, factors := range [][]string{{"west", "1"}, {"north", "1"}, {"east", "1", "west", "3"}, {"east", "0", "south", "1"}} {
		list = append(list, modelChange{fmt.Sprint("ALTER ", factors), Entry{Kind: EntryMove, Change: replicationChange(schema.AlterKeyspace, factors...)}})
	}
	for _, m := range s.Members[1:] { // node 1 stays as it is, so that a voter is left
		step := func(name string, to vnodes.NodeState, place *vnodes.Place) {
			steps := []Step{{Host: m.ID, From: m.State, To: to, Place: place}}
			list = append(list, modelChange{m.Address + " " + name, Entry{Kind: EntryMove, Steps: steps}})
		}
		token := []vnodes.Token{vnodes.Token(m.ID[15]) << 58}
		list = append(list, modelChange{m.Address + " is dropped", Entry{Kind: EntryRemoveMember, Host: m.ID}})
		step("joins", vnodes.StateJoining, &vnodes.Place{Rack: "r", Weight: 1, Tokens: token})
		step("waits again", vnodes.StateWaiting, nil)
		step("leaves", vnodes.StateLeaving, nil)
		step("stays", vnodes.StateNormal, nil)
		step("is removed", vnodes.StateRemoving, nil)
		if m.ID == host(2) { // one node is enough, and keeps the model small
			step("gets weight 0", m.State, &vnodes.Place{Rack: "r"})
			step("gets weight 1", m.State, &vnodes.Place{Rack: "r", Weight: 1, Tokens: token})
			step("changes racks", m.State, &vnodes.Place{Rack: "other", Weight: 1, Tokens: token})
		}
	}
	return list
}

// modelKey is what tells states apart: all but epochs.
func modelKey(s *State) string {
	ks := s.Catalog.Keyspaces["ks"]
	key := fmt.Sprint(ks.Tables.Len(), ks.Replication.Datacenters, ks.Replication.Former().Datacenters)
	for _, m := range s.Members {
		key += fmt.Sprint(m.Address, m.State, m.Now(), m.Then())
	}
	return key
}

// losesLastCopy reports whether the end of the move would delete the last copy of some range.
func losesLastCopy(s *State) bool {
	ks := s.Catalog.Keyspaces["ks"]
	return ks.Tables.Len() > 0 && slices.ContainsFunc(s.Ring.Place(ks.Replication).Ranges(), func(rr vnodes.RangeReplicas) bool {
		lives := func(n *vnodes.Node) bool { return n.State != vnodes.StateRemoving }
		return len(rr.Replicas.New) == 0 && slices.ContainsFunc(rr.Replicas.Old, lives)
	})
}

func TestNoOrderOfChangesLeavesARangeWithoutAReplica(t *testing.T) {
	testscale.RequireCIOrRace(t)
	type reached struct {
		state *State
		by    []string
	}
	start := modelStart(t)
	queue, seen := []reached{{state: start}}, map[string]bool{modelKey(start): true}
	refused := map[string]bool{}
	for ; len(queue) > 0; queue = queue[1:] {
		at := queue[0]
		for _, c := range modelChanges(at.state) {
			c.entry.ID = proposalID(int(at.state.Epoch))
			next, _, err := Apply(at.state, &c.entry)
			if err != nil {
				continue
			}
			by := append(slices.Clip(at.by), c.name)
			err = keepsReplicas(at.state, next, &c.entry)
			if loses := losesLastCopy(next.withRing()); loses != (err != nil) {
				t.Fatalf("%s: loses the last copy: %t; refused: %v", strings.Join(by, "; "), loses, err)
			}
			if err != nil {
				refused[strings.TrimLeft(c.name, "0123456789. ")] = true
				if keepsReplicas(next, next, &Entry{Kind: EntrySettle}) == nil {
					t.Fatalf("%s: had an older release begun this, the move would end", strings.Join(by, "; "))
				}
			} else if key := modelKey(next); !seen[key] {
				seen[key] = true
				queue = append(queue, reached{next, by})
			}
		}
	}
	t.Logf("%d states", len(seen))
	// Without the check, each of these would lose the last copy in some state.
	for _, name := range []string{"CREATE TABLE", "ALTER [north 1]", "leaves", "gets weight 0", "waits again", "is dropped", "is removed"} {
		if !refused[name] {
			t.Errorf("the model has no state in which this is refused: %s", name)
		}
	}
}

// Until the survivors of a failover have merged, one of them may be the only one with an acknowledged write.
func TestARemovalMustNotBreakAFailover(t *testing.T) {
	for name, c := range map[string]struct {
		b       vnodes.Datacenter
		removed int
		refused bool
	}{
		"a survivor before the merge": {vnodes.Datacenter{Name: "b", Status: vnodes.Withdrawing}, 0, true},
		"with accepted loss":          {vnodes.Datacenter{Name: "b", Status: vnodes.Withdrawing, AcceptedLoss: true}, 0, false},
		"a survivor after the merge":  {vnodes.Datacenter{Name: "b", Status: vnodes.Standby}, 0, false},
		"a withdrawing node":          {vnodes.Datacenter{Name: "b", Status: vnodes.Withdrawing}, 3, false},
	} {
		st := spread(t, "aaabbb", "ab")
		table := schema.Change{Op: schema.CreateTable, Keyspace: "ks", Name: "t", ID: [16]byte{1},
			Columns: []schema.ColumnDef{{Name: "k", Type: "int", Kind: schema.PartitionKey}}}
		var err error
		if st.Catalog, _, err = st.Catalog.Apply(&table, 2); err != nil {
			t.Fatal(err)
		}
		st.Datacenters, st.Ring = st.Datacenters.With(c.b), nil
		next := st.withRing().topology()
		next.Members[c.removed].State = vnodes.StateRemoving
		if err := keepsGuarantee(st, next); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

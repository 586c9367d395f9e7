package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// What drivers are told where the metadata log names no target: each keyspace that differs.
func TestSchemaNewsOfASnapshot(t *testing.T) {
	build := func(names ...string) *schema.Catalog {
		c := schema.Empty()
		for i, name := range names {
			ch := &schema.Change{Op: schema.CreateKeyspace, Keyspace: name, Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"}}
			if name == "-" {
				ch = &schema.Change{Op: schema.DropKeyspace, Keyspace: names[0]}
			}
			next, _, err := c.Apply(ch, uint64(i+1))
			if err != nil {
				t.Fatal(err)
			}
			c = next
		}
		return c
	}
	two := build("a", "b")
	named := schema.Target{Kind: "UPDATED", Object: "TABLE", Keyspace: "a", Name: "t"}
	for name, c := range map[string]struct {
		before, now *schema.Catalog
		target      schema.Target
		want        map[schema.Target]bool
	}{
		"named":        {build(), two, named, map[schema.Target]bool{named: true}},
		"nothing":      {two, build("a", "b"), schema.Target{}, nil},
		"made":         {build("a"), two, schema.Target{}, map[schema.Target]bool{{Kind: "CREATED", Object: "KEYSPACE", Keyspace: "b"}: true}},
		"dropped":      {two, build("a", "b", "-"), schema.Target{}, map[schema.Target]bool{{Kind: "DROPPED", Object: "KEYSPACE", Keyspace: "a"}: true}},
		"made anew":    {two, build("a", "b", "-", "a"), schema.Target{}, map[schema.Target]bool{{Kind: "UPDATED", Object: "KEYSPACE", Keyspace: "a"}: true}},
		"all the same": {two, two, schema.Target{}, nil},
	} {
		got := schemaNews(c.before, c.now, c.target)
		for _, g := range got {
			if !c.want[g] {
				t.Errorf("%s: %+v", name, g)
			}
		}
		if len(got) != len(c.want) {
			t.Errorf("%s: %+v, want %v", name, got, c.want)
		}
	}
}

// startOn runs a node until the test ends.
func startOn(t *testing.T, address string, log *slog.Logger, join ...string) *instance {
	t.Helper()
	c := config.Default()
	c.Data, c.Join = t.TempDir(), join
	placeAt(c, address)
	n, err := startInstance(t.Context(), Options{
		Config: c, Logger: log, Progress: func(string) {}, Fatal: func(err error) { t.Errorf("the node stopped: %v", err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return n
}

// startAlone runs a cluster of one, on an address of this test's own, with a keyspace of one copy.
func startAlone(t *testing.T) *instance {
	t.Helper()
	n := startOn(t, fmt.Sprintf("127.231.%d.1", 1+os.Getpid()%250), slog.New(slog.DiscardHandler))
	ch := &schema.Change{Op: schema.CreateKeyspace, Keyspace: "k", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"}}
	if _, _, err := n.cluster.ChangeSchema(t.Context(), ch); err != nil {
		t.Fatal(err)
	}
	return n
}

// A joiner that died is removed from every state on the way; from the one that older logs have by a step back, which a Remove whose time was up has made already.
func TestRemoveOfADeadJoiner(t *testing.T) {
	n := startAlone(t)
	for i, c := range []struct {
		steps   []vnodes.NodeState
		entries uint64 // that Remove takes
	}{
		{[]vnodes.NodeState{vnodes.StateWaiting}, 1},
		{[]vnodes.NodeState{vnodes.StateWaiting, vnodes.StateJoining}, 1},
		{[]vnodes.NodeState{vnodes.StateWaiting, vnodes.StateJoining, vnodes.StateJoiningRead}, 2},
		{[]vnodes.NodeState{vnodes.StateWaiting, vnodes.StateJoining, vnodes.StateJoiningRead, vnodes.StateJoining}, 1},
	} {
		dead := member(10+i, vnodes.StateWaiting)
		dead.Address, dead.Weight = n.Config.Listen+"0", 4 // nobody is there
		propose := func(e *metalog.Entry) {
			t.Helper()
			if _, _, err := n.log.Propose(t.Context(), e); err != nil {
				t.Fatal(err)
			}
		}
		propose(&metalog.Entry{Kind: metalog.EntryAddMember, Node: dead})
		for j, to := range c.steps[1:] {
			propose(&metalog.Entry{Kind: metalog.EntrySetState, Node: vnodes.Node{ID: dead.ID, State: to}, From: c.steps[j]})
		}
		before := n.log.State().Epoch
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		if err := n.Remove(ctx, dead.ID); err != nil {
			t.Errorf("%v: %v", c.steps, err)
		}
		cancel()
		st := n.log.State()
		if _, still := st.Member(dead.ID); still || st.Epoch != before+c.entries {
			t.Errorf("%v: still a member: %v; %d entries, want %d", c.steps, still, st.Epoch-before, c.entries)
		}
	}
	if err := n.Remove(t.Context(), n.cluster.self); !errors.Is(err, metalog.ErrInvalid) {
		t.Errorf("a normal member: %v", err)
	}
}

// member is a node of a test.
func member(i int, state vnodes.NodeState, tokens ...vnodes.Token) vnodes.Node {
	return vnodes.Node{ID: vnodes.HostID{15: byte(i)}, Address: "10.0.0.1", DC: "dc1", Rack: "r1", Weight: len(tokens), State: state, Tokens: tokens}
}

package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// answering is a transport to nodes that answer each question alike.
type answering struct {
	body []byte
	err  error
}

func (a answering) Send(c *rpc.Call)           { c.Done(a.body, a.err) }
func (answering) Handle(rpc.Verb, rpc.Handler) {}

// allAlive is a Membership.
type allAlive struct{ Membership }

func (allAlive) Alive(vnodes.HostID) bool { return true }

// TestOlderReleasesStopIndexes: their nodes would stop at the first, so nobody makes it while one is alive, or may be one.
func TestOlderReleasesStopIndexes(t *testing.T) {
	create := &schema.Change{Op: schema.CreateIndex, Keyspace: "k", Name: "t", Index: schema.IndexDef{Column: "v"}}
	version := (&metalog.Entry{Kind: metalog.EntrySchema, Change: create.Append(nil)}).Version()
	st := &metalog.State{Epoch: 7, Members: []metalog.Member{{Node: member(1, vnodes.StateNormal)}, {Node: member(2, vnodes.StateNormal)}}}
	for name, c := range map[string]struct {
		answer answering
		ch     *schema.Change
		ok     bool
	}{
		"this release":              {answering{body: []byte{metalog.EntryVersion}}, create, true},
		"the one before":            {answering{body: []byte{version - 1}}, create, false},
		"one that says nothing":     {answering{}, create, false},
		"one that doesn't answer":   {answering{err: errors.New("slow")}, create, false},
		"another change":            {answering{}, &schema.Change{Op: schema.DropTable}, true},
		"an index that isn't there": {answering{}, &schema.Change{Op: schema.DropIndex}, true},
	} {
		node := &cluster{self: member(1, vnodes.StateNormal).ID, transport: c.answer}
		node.members.Store(new(Membership(allAlive{})))
		if err := node.known(t.Context(), st, c.ch, version); (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestDisagreementNamesTheNodes(t *testing.T) {
	var many []string
	for i := range 12 {
		many = append(many, fmt.Sprint("10.0.0.", i))
	}
	for _, c := range []struct {
		op         schema.Op
		slow, down []string
		want       string // begins so; "": no warning
		loses      bool
	}{
		{schema.CreateTable, nil, nil, "", false},
		{schema.CreateTable, nil, []string{"10.0.0.3"}, "", false},
		{schema.CreateTable, []string{"10.0.0.2"}, []string{"10.0.0.3"}, "The change is decided, but 1 node has not applied it yet: 10.0.0.2.", false},
		{schema.TruncateTable, []string{"10.0.0.2"}, []string{"10.0.0.3"},
			"The change is decided, but 2 nodes have not applied it yet: 10.0.0.2, 10.0.0.3 (down).", true},
		{schema.DropTable, nil, []string{"10.0.0.3"}, "The change is decided, but 1 node has not applied it yet: 10.0.0.3 (down).", true},
		{schema.DropKeyspace, many, nil, "The change is decided, but 12 nodes have not applied it yet: 10.0.0.0,", true},
	} {
		got := disagreement(c.op, c.slow, c.down)
		if c.want == "" && got != "" || !strings.HasPrefix(got, c.want) || strings.Contains(got, "go with the old data") != c.loses {
			t.Errorf("op %d, %v, %v: %q", c.op, c.slow, c.down, got)
		}
		if len(c.slow) > 10 && !strings.Contains(got, "10.0.0.9 and 2 more") {
			t.Errorf("%q", got)
		}
	}
}

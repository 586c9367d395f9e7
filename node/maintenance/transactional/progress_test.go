package transactional

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// fakeStore has one system entry, and the versions of some tables.
type fakeStore struct {
	value    []byte
	versions [4]uint64
}

func (s *fakeStore) GetSystem(string) ([]byte, error) { return s.value, nil }

func (s *fakeStore) PutSystem(pairs ...storeapi.Pair) error {
	s.value = pairs[0].Value
	return nil
}

func (s *fakeStore) Version(id row.StorageID, _ vnodes.Range) (uint64, error) {
	return s.versions[id], nil
}

// Each step is a process of its own. A page has one token, and a failed page stands for a crash.
func TestSweepsSkipAndResume(t *testing.T) {
	store, all := new(fakeStore), []vnodes.Token{1, 2, 3, 4, 7, 8}
	for _, step := range []struct {
		name             string
		version          uint64
		fails, undecided vnodes.Token
		want             []vnodes.Token
	}{
		{"the first", 1, 0, 0, all},
		{"unchanged", 1, 0, 0, nil},
		{"a crash in a range", 2, 2, 0, all[:1]},
		{"a crash between ranges", 3, 7, 0, all[1:4]},
		{"resumed", 3, 0, 0, all[4:]},
		{"changed during the last", 3, 0, 3, all},
		{"undecided in the last", 3, 0, 0, all},
		{"decided", 3, 0, 0, nil},
		{"unknown", 0, 0, 0, all},
		{"unknown again", 0, 0, 0, all},
	} {
		var read []vnodes.Token
		p, spans := loadProgress(store, "job", 0), []vnodes.Range{{Start: 6, End: 8}, {End: 2}, {Start: 2, End: 4}}
		err := p.sweep(1, step.version, spans, func(span vnodes.Range, after *row.Position) (*row.Position, bool, error) {
			token, next := span.End, (*row.Position)(nil)
			if after == nil {
				token, next = span.Start+1, &row.Position{Token: span.Start + 1, Key: []byte("k"), Done: true}
			}
			if token == step.fails {
				return nil, false, errors.New("crashed")
			}
			read = append(read, token)
			return next, token == step.undecided, nil
		})
		if err == nil {
			err = p.endRun(func(row.StorageID) bool { return true })
		}
		if fails := step.fails != 0; !slices.Equal(read, step.want) || (err != nil) != fails || p.interrupted() != fails {
			t.Errorf("%s: read %v, want %v; error %v", step.name, read, step.want, err)
		}
	}
}

// fakePair is the surroundings of two keepers.
type fakePair struct {
	Node
	Log
	rpc.Transport
	state  metalog.State
	remote rpc.Handler
}

func (*fakePair) View() *view.View           { return view.New(1, vnodes.NewRing(1, nil), schema.Empty()) }
func (*fakePair) Alive(vnodes.HostID) bool   { return true }
func (*fakePair) Peer(*vnodes.Node) rpc.Peer { return rpc.Peer{} }

func (*fakePair) DrainSchema(context.Context, rpc.Peer, uint64) error { return nil }

func (f *fakePair) State() *metalog.State { return &f.state }
func (f *fakePair) Send(c *rpc.Call)      { f.remote(&rpc.Inbound{Body: c.Body, Reply: c.Done}) }

func TestTheVersionFollowsOtherMembers(t *testing.T) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	var keepers [2]*Keeper
	var stores [2]fakeStore
	pair := new(fakePair)
	for i := range keepers {
		o := Options{Self: vnodes.HostID{byte(i + 1)}, Node: pair, Log: pair, Transport: pair, Store: &stores[i]}
		keepers[i] = &Keeper{Options: o, asked: make(chan asked, maxAsked)}
		pair.state.Members = append(pair.state.Members, metalog.Member{Node: vnodes.Node{ID: o.Self}})
		running.Go(func() { keepers[i].serve(t.Context(), &running) })
	}
	pair.remote = keepers[1].handle
	version := func() uint64 { return keepers[0].versionOf(t.Context(), &schema.Table{Storage: 1}, 2) }
	for id, counts := range []bool{false, true, true, false} {
		before := version()
		if stores[1].versions[id]++; before == 0 || (version() != before) != counts {
			t.Errorf("after a write to table %d, version %d became %d", id, before, version())
		}
	}
	before := version()
	if keepers[1].started = keepers[1].started.Add(1); version() == before {
		t.Error("a restart, which resets the store's counters, has left the version as it was")
	}
	pair.remote = func(in *rpc.Inbound) { in.Reply([]byte("the step is not done"), nil) }
	if version() != 0 {
		t.Error("the version is known although a member has not reported its own")
	}
}

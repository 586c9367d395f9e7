package acceptor

import (
	"reflect"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// countedStore keeps its entries, and counts the lookups.
type countedStore struct {
	Store
	entries map[string][]byte
	lookups int
}

func (s *countedStore) PutSystem(pairs ...storeapi.Pair) error {
	for _, p := range pairs {
		s.entries[p.Key] = p.Value
	}
	return nil
}

func (s *countedStore) GetSystem(name string) ([]byte, error) {
	s.lookups++
	return s.entries[name], nil
}

func (s *countedStore) ScanSystemFrom(_, _ string, f func(string, []byte) bool) error {
	for name, value := range s.entries {
		f(name, value)
	}
	return nil
}

func TestALargeProposalIsLoadedOnlyUntilALaterCommit(t *testing.T) {
	const accepted = 2
	for _, committed := range []uint64{accepted - 1, accepted, accepted + 1} {
		synctest.Test(t, func(t *testing.T) {
			store, name := &countedStore{entries: map[string][]byte{}}, roundName(testStorage, 1, []byte("k"))
			a, value := newAcceptor(store), make([]byte, maxCachedBytes+1)
			s := round{committed: paxos.Ballot{Time: committed}, recent: noCommits}
			s.acceptor.Accept(paxos.Ballot{Time: accepted}, value)
			if err := a.states.save(name, &s, s.promised(name), s.accepted(name)); err != nil {
				t.Fatal(err)
			}
			got, err := a.states.load(name)
			if err != nil {
				t.Fatal(err)
			}
			superseded := committed > accepted
			if superseded {
				value = nil
			}
			want := &paxos.Accepted{Ballot: paxos.Ballot{Time: accepted}, Value: value}
			if !reflect.DeepEqual(got.acceptor.Accepted, want) || superseded && store.lookups > 0 {
				t.Errorf("committed %d: %d bytes in %d lookups", committed, len(got.acceptor.Accepted.Value), store.lookups)
			}
			a.states.cache.forget(name)
			if stored, err := a.states.load(name); err != nil || !reflect.DeepEqual(stored, got) {
				t.Errorf("committed %d: the stored state is another: %v", committed, err)
			}
			synctest.Wait()
		})
	}
}

package acceptor

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A partition's Paxos state is purged once it has been idle for RoundsKept and all replicas agree (ForgetRounds in
// package txn). The purge also removes the promise to refuse lower ballots. So an acceptor refuses every ballot that is
// older than half of RoundsKept, and a coordinator that was paused in the middle of a round cannot resume it. The other
// half allows for clock skew.

// PagePartitions bounds the partitions in one page of RestingRounds, OpenRounds or OldMarkers.
var PagePartitions = sizes.Vary("acceptor.PagePartitions", 256, 4)

// since returns the time a duration ago, in microseconds.
func (a *Acceptor) since(ago time.Duration) int64 { return a.Clock.Time() - ago.Microseconds() }

// loadForVoting returns a partition's state, with its promise raised to the oldest ballot that may still be used: one
// that is younger than half of RoundsKept, and above the table's purge horizon.
func (a *Acceptor) loadForVoting(name string, h row.Horizon) (round, error) {
	s, err := a.states.load(name)
	if err == nil {
		s.unsettled = !a.settled(name, &s)
		if s.acceptor.Promised.Less(s.committed) { // a quorum has promised that one, if not this replica
			s.acceptor.Promised = s.committed
		}
	}
	if oldest := (paxos.Ballot{Time: uint64(max(0, a.since(a.RoundsKept/2), h.Closed+2))}); err == nil && s.acceptor.Promised.Less(oldest) {
		s.acceptor.Promised = oldest
	}
	return s, err
}

// rests reports whether the partition has been idle since a time, in microseconds. A commit with a future timestamp
// keeps the state until that time has passed too.
func (s *round) rests(since int64) bool {
	return int64(s.acceptor.Promised.Time) < since && s.stamp < since
}

// RestingRounds returns a page of a table's idle partitions, after a name. next starts the following page, and is "" at
// the end.
func (a *Acceptor) RestingRounds(
	ctx context.Context, id row.StorageID, after string,
) (past []message.PastRound, next string, err error) {
	var steps sched.Steps
	defer steps.End()
	since, prefix := a.since(a.RoundsKept), storeapi.TableEntry(id, "")
	var names []string
	err = a.Store.ScanSystemFrom(prefix, after, func(name string, value []byte) bool {
		_ = steps.Add(ctx, 1) // the caller checks ctx between pages
		if name[len(name)-1:] != promisedEntry {
			return true
		}
		if s, err := decodeRound(value, nil); err == nil && s.rests(since) {
			names = append(names, name[:len(name)-1])
			next = name
		}
		return len(names) < PagePartitions
	})
	if len(names) < PagePartitions {
		next = ""
	}
	for _, name := range names {
		s, err := a.states.load(name)
		if err != nil {
			return past, next, err
		}
		p := message.PastRound{Token: tokenOf(name[len(prefix):]), Key: []byte(name[len(prefix)+8:]), Committed: s.committed, Open: s.open()}
		if accepted := s.acceptor.Accepted; accepted != nil && accepted.Ballot == s.committed {
			p.Value = accepted.Value
		}
		past = append(past, p)
	}
	return past, next, err
}

// PastRounds reports the state of some partitions' rounds. With m.Forget, it purges the rounds that have ended.
func (a *Acceptor) PastRounds(m *message.PastMessage, done func([]message.RoundState, error)) {
	view, admitted := a.Admission.Enter(a.Cluster)
	if err := a.CheckOwner(view, &m.Fence, m.Storage); err != nil || len(m.Rounds) == 0 {
		admitted.Leave()
		done(nil, err)
		return
	}
	states, since := make([]message.RoundState, len(m.Rounds)), a.since(a.RoundsKept)
	var failed atomic.Pointer[error]
	var left atomic.Int64
	left.Store(int64(len(m.Rounds)))
	end := func(err error) {
		if err != nil {
			failed.Store(&err)
		}
		if left.Add(-1) > 0 {
			return
		}
		admitted.Leave()
		if err := failed.Load(); err != nil {
			done(nil, message.AsRemote(*err))
			return
		}
		done(states, nil)
	}
	for i := range m.Rounds {
		name := roundName(m.Storage, int64(m.Rounds[i].Token), m.Rounds[i].Key)
		a.turns.take(name, turn{refuse: end, run: func() {
			answer := func(err error) { a.turns.end(name); end(err) }
			s, err := a.states.load(name)
			if err == nil {
				states[i] = s.against(m.Rounds[i].Committed, since)
			}
			if err != nil || !m.Forget || states[i] != message.RoundEnded {
				answer(err)
				return
			}
			a.Store.ApplyWith(nil, []storeapi.Pair{{Key: name + promisedEntry}, {Key: name + acceptedEntry}}, func(err error) {
				a.states.cache.forget(name)
				answer(err)
			})
		}})
	}
}

// against compares the state with the ballot that another replica has committed.
func (s *round) against(committed paxos.Ballot, since int64) message.RoundState {
	switch {
	case !s.rests(since) || committed.Less(s.committed):
		return message.RoundGoesOn
	case s.committed.Less(committed):
		return message.RoundLacks
	case s.open():
		return message.RoundGoesOn
	}
	return message.RoundEnded
}

func (a *Acceptor) handlePastRounds(in *rpc.Inbound, m *message.PastMessage) {
	a.PastRounds(m, func(states []message.RoundState, err error) {
		body := make([]byte, len(states))
		for i, s := range states {
			body[i] = byte(s)
		}
		in.Reply(body, err)
	})
}

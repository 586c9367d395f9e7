package acceptor

import (
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// What a replica keeps of a partition's rounds is forgotten once they have rested for RoundsKept and all owners agree (package txn, ForgetRounds). With it goes the promise to
// refuse lower ballots. So a replica refuses all that are older than half of RoundsKept, whatever it remembers: a coordinator that was stopped in the middle of a round
// doesn't go on with it then. Clocks may differ by as much, far more than they are trusted with.

// PagePartitions bounds the partitions of one message.
const PagePartitions = 256

// since is a time ago, µs.
func (a *Acceptor) since(ago time.Duration) int64 { return a.Clock.Time() - ago.Microseconds() }

// votes is what a replica votes by: its round, that age, and its table's horizon, below which no round opens any more.
func (a *Acceptor) votes(name string, h row.Horizon) (*round, error) {
	s, err := a.loadRound(name)
	if err == nil {
		s.unsettled = !a.settled(name, s)
		if s.acceptor.Promised.Less(s.committed) { // a quorum has promised that one, if not this replica
			s.acceptor.Promised = s.committed
		}
	}
	if oldest := (paxos.Ballot{Time: uint64(max(0, a.since(a.RoundsKept/2), h.Closed+2))}); err == nil && s.acceptor.Promised.Less(oldest) {
		s.acceptor.Promised = oldest
	}
	return s, err
}

// rests reports whether nothing was done since a time, µs. A row may have been written with a timestamp of the future: then its deletion is remembered for as long.
func (s *round) rests(since int64) bool {
	return int64(s.acceptor.Promised.Time) < since && s.stamp < since
}

// RestingRounds gives a page of the partitions of a table whose rounds rest, behind a name; next is where the following page begins, "" at the end.
func (a *Acceptor) RestingRounds(id row.StorageID, after string) (past []message.PastRound, next string, err error) {
	since, prefix := a.since(a.RoundsKept), storage.TableEntry(id, "")
	var names []string
	err = a.Store.ScanSystemFrom(prefix, after, func(name string, value []byte) bool {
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
		s, err := a.loadRound(name)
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

// PastRounds says what became of rounds here, and forgets those that ended, if it is told to.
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
		a.take(name, turn{refuse: end, run: func(next func()) {
			answer := func(err error) { next(); end(err) }
			s, err := a.loadRound(name)
			if err == nil {
				states[i] = s.against(m.Rounds[i].Committed, since)
			}
			if err != nil || !m.Forget || states[i] != message.RoundEnded {
				answer(err)
				return
			}
			a.Store.ApplyWith(nil, []storage.Pair{{Key: name + promisedEntry}, {Key: name + acceptedEntry}}, func(err error) {
				a.known.forget(name)
				answer(err)
			})
		}})
	}
}

// against holds a round against what another replica has committed.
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

func (a *Acceptor) handlePastRounds(in *rpc.Inbound) {
	m, err := message.DecodePast(in.Body)
	if err != nil {
		in.Reply(nil, message.Malformed(err))
		return
	}
	a.Admit(in.From, in.Deadline, &m.Fence, func(err error) {
		if err != nil {
			in.Reply(nil, err)
			return
		}
		a.PastRounds(m, func(states []message.RoundState, err error) {
			body := make([]byte, len(states))
			for i, s := range states {
				body[i] = byte(s)
			}
			in.Reply(body, err)
		})
	})
}

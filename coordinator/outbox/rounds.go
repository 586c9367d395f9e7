package outbox

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// The change of an LWT or a transaction has the time of its ballot, and must never arrive below a watermark. So a
// publisher first raises a stream's floor on a quorum. A round with a lower ballot then either cannot begin, or has a
// promise of one of these replicas, which reports it until it has ended.

// PaxosState is the acceptor's stored state. A name identifies one partition in it.
type PaxosState interface {
	PartitionOf(name string) (id row.StorageID, token vnodes.Token, key string)
	Committed(name string) (paxos.Ballot, error)
	ScanPromises(id row.StorageID, tokens vnodes.Range, f func(name string, promised, committed paxos.Ballot)) error
}

// loggedRound stands for the promises on a partition of a logged table that are not known to have ended.
type loggedRound struct {
	oldest int64        // no such ballot has a lower time
	newest paxos.Ballot // the highest of them
	ended  paxos.Ballot // the highest that has ended without a proposal
	since  time.Time    // from when it counts as idle: when oldest last rose, or later (spareActive)

	activity activity // of newest
}

// activity is what a replica has seen of a ballot's round.
type activity struct {
	first, last time.Time // of its promises and accepts
	weight      int
}

// activeSpans is how many times the span of its activity so far a round may need to end.
const activeSpans = 6

// Promised notes a promise that is about to be given. It returns the floor if the ballot is not above it, else 0.
func (o *Outbox) Promised(view *view.View, name string, m *message.PrepareMessage) (floor int64) {
	log := view.LogOf(m.Read.Spec.Storage)
	if log == nil {
		return 0
	}
	o.with(Stream{log.Storage, log.StreamOf(m.Read.Spec.Token)}, func(part *outboxStream) {
		floor = max(part.floor, o.clock.BeforeStart())
		if int64(m.Ballot.Time) > floor {
			floor = 0
			part.noteRound(name, int64(m.Ballot.Time), m.Ballot)
		}
	})
	background.Signal(o.arrived)
	return floor
}

// noteRound adds promises on a partition. REQUIRES: Outbox.mu.
func (s *outboxStream) noteRound(name string, oldest int64, newest paxos.Ballot) {
	round := s.rounds[name]
	if round == nil {
		if s.rounds == nil {
			s.rounds = map[string]*loggedRound{}
		}
		round = &loggedRound{oldest: oldest, since: time.Now()}
		s.rounds[name] = round
	}
	if round.oldest = min(round.oldest, oldest); round.newest.Less(newest) {
		round.newest, round.activity = newest, activity{first: time.Now(), last: time.Now()}
	}
}

// Accepted notes that a round has made progress. v is nil for an LWT.
func (o *Outbox) Accepted(view *view.View, name string, p *message.ProposalMessage, m *row.Mutation, v *message.Vote) {
	log := view.LogOf(m.Storage)
	if log == nil {
		return
	}
	weight := message.Weigh(1, len(p.Value))
	if v != nil {
		weight = v.Weight(len(p.Value))
	}
	o.with(Stream{log.Storage, log.StreamOf(m.Token)}, func(part *outboxStream) {
		// A later attempt may have sent its prepares only to other replicas. Its commit ends the earlier promises too.
		if round := part.rounds[name]; round != nil && !p.Ballot.Less(round.newest) {
			round.activity.last, round.activity.weight = time.Now(), weight
		}
	})
}

// Ended notes a round that has ended without a proposal. Only memory knows that, and may forget it.
func (o *Outbox) Ended(name string, m *row.Mutation, ballot paxos.Ballot) {
	if log := o.cluster.View().LogOf(m.Storage); log != nil {
		o.with(Stream{log.Storage, log.StreamOf(m.Token)}, func(part *outboxStream) {
			if round := part.rounds[name]; round != nil && round.ended.Less(ballot) {
				if round.ended = ballot; !ballot.Less(round.newest) {
					delete(part.rounds, name)
				}
			}
		})
	}
}

// Committed forgets the rounds that a commit has ended. Its change is in the outbox by now.
func (o *Outbox) Committed(name string, committed paxos.Ballot) {
	view := o.cluster.View()
	if len(view.Logged()) == 0 {
		return
	}
	id, token, _ := o.paxos.PartitionOf(name)
	if log := view.LogOf(id); log != nil {
		o.with(Stream{log.Storage, log.StreamOf(token)}, func(part *outboxStream) {
			if round := part.rounds[name]; round != nil && !committed.Less(round.newest) {
				delete(part.rounds, name)
			}
		})
	}
}

// NoteStored notes the promises in a state that came from the disk or from another node, if they are after a time.
func (o *Outbox) NoteStored(name string, promised, committed paxos.Ballot, after int64) {
	id, token, _ := o.paxos.PartitionOf(name)
	log := o.cluster.View().LogOf(id)
	if log == nil || !committed.Less(promised) || int64(promised.Time) <= after {
		return
	}
	o.with(Stream{log.Storage, log.StreamOf(token)}, func(part *outboxStream) {
		part.noteRound(name, int64(committed.Time), promised)
	})
	background.Signal(o.arrived)
}

// findRounds notes the promises that earlier processes gave after a time, unless that was done.
func (o *Outbox) findRounds(t *schema.Table, s Stream, after int64) error {
	part := o.with(s, func(*outboxStream) {})
	part.scanning.Lock()
	defer part.scanning.Unlock()
	if part.foundRounds {
		return nil
	}
	err := o.paxos.ScanPromises(t.Storage, t.Log.Tokens(s.Index), func(name string, promised, committed paxos.Ballot) {
		o.NoteStored(name, promised, committed, after)
	})
	part.foundRounds = err == nil
	return err
}

// RaiseFloor makes the replica refuse ballots up to a time in a stream. It returns the floor that it has now.
// REQUIRES: the clock has given a timestamp above floor, so that it does after a restart.
func (o *Outbox) RaiseFloor(s Stream, floor int64) int64 {
	o.with(s, func(part *outboxStream) {
		part.floor = max(part.floor, floor)
		floor = part.floor
	})
	return floor
}

// OldestRound returns the lowest time that a change of the stream can get from a round that this replica has promised,
// or math.MaxInt64. Rounds up to the stream's watermark have ended elsewhere. seen reports whether there were any
// rounds since the last call.
func (o *Outbox) OldestRound(t *schema.Table, s Stream, watermark int64) (oldest int64, seen bool, err error) {
	if err := o.findRounds(t, s, watermark); err != nil {
		return 0, false, err
	}
	var names []string
	o.with(s, func(part *outboxStream) { names = slices.Collect(maps.Keys(part.rounds)) })
	oldest = math.MaxInt64
	for _, name := range names {
		committed, err := o.paxos.Committed(name)
		if err != nil {
			return 0, false, err
		}
		id, _, _ := o.paxos.PartitionOf(name)
		o.with(s, func(part *outboxStream) {
			round, ended := part.rounds[name], committed
			if round != nil && ended.Less(round.ended) {
				ended = round.ended
			}
			switch {
			case round == nil:
			case !ended.Less(round.newest), int64(round.newest.Time) <= watermark, id < t.Storage:
				delete(part.rounds, name)
			default:
				if int64(ended.Time) > round.oldest {
					round.oldest, round.since = int64(ended.Time), time.Now()
				}
				oldest = min(oldest, round.oldest)
			}
		})
	}
	return oldest, len(names) > 0, nil
}

// maxStuck bounds the partitions that StreamRounds returns.
const maxStuck = 256

// StuckRound is a partition on which a Paxos round has been open for long.
type StuckRound struct {
	Token vnodes.Token
	Key   []byte
}

// StreamRounds reports whether a stream has rounds that a publisher has not seen ended. It returns up to maxStuck
// partitions of the table whose rounds have not advanced for a while, and starts their wait again.
func (o *Outbox) StreamRounds(t *schema.Table, s Stream, patience time.Duration) (stuck []StuckRound, some bool) {
	o.with(s, func(part *outboxStream) {
		some = len(part.rounds) > 0
		var names []string
		isIdle := func(round *loggedRound) bool { return time.Since(round.since) > patience }
		spared := false
		for name, round := range part.rounds {
			if isIdle(round) && !spared {
				o.spareActive(patience / 2)
				spared = true
			}
			if isIdle(round) {
				names = append(names, name)
			}
		}
		slices.Sort(names)
		for _, name := range names[:min(len(names), maxStuck)] {
			part.rounds[name].since = time.Now()
			if id, token, key := o.paxos.PartitionOf(name); id == t.Storage {
				stuck = append(stuck, StuckRound{token, []byte(key)})
			}
		}
	})
	return stuck, some
}

// spareActive gives all rounds more time, by what the replica has seen of their ballots on any partition. A large
// transaction on slow nodes would otherwise be ended in each attempt. REQUIRES: mu is held.
func (o *Outbox) spareActive(perWeight time.Duration) {
	ballots, partitions := map[paxos.Ballot]activity{}, map[paxos.Ballot]int{}
	for _, part := range o.streams {
		for _, round := range part.rounds {
			own := round.activity
			all, known := ballots[round.newest]
			if !known || own.first.Before(all.first) {
				all.first = own.first
			}
			if own.last.After(all.last) {
				all.last = own.last
			}
			partitions[round.newest]++ // A promise has no weight, and the accepts may come much later.
			all.weight = max(all.weight, own.weight, presumedWeight(partitions[round.newest]))
			ballots[round.newest] = all
		}
	}
	for _, part := range o.streams {
		for _, round := range part.rounds {
			a := ballots[round.newest]
			until := a.last.Add(activeSpans*a.last.Sub(a.first) + time.Duration(a.weight)*perWeight)
			if until.After(round.since) {
				round.since = until
			}
		}
	}
}

// manyPromises of one ballot may be a small share of a large transaction's, whose other prepares and later attempts went to
// faster replicas.
const manyPromises = 8

// presumedWeight returns the weight of a round of which a replica has so many promises.
func presumedWeight(promises int) int {
	if promises < manyPromises {
		return 0
	}
	return max(message.Weigh(promises, 0), message.Weigh(message.MaxParticipants+1, 0))
}

package acceptor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

func TestSlowTransactionsAreLeftAlone(t *testing.T) {
	const late, other = VoteAge + voteSpread, testStorage + 1
	vote := func(id row.StorageID) *message.Vote {
		return &message.Vote{ID: paxos.Ballot{Time: 1}, Participants: []message.Participant{{Storage: id, Key: []byte("k")}}}
	}
	for name, c := range map[string]struct {
		arrive func(*Acceptor)
		after  time.Duration // from then on the transaction is recovered, and not within voteSpread before
	}{
		"quick":      {func(a *Acceptor) { a.open.watch("a", vote(testStorage), 1, 0, 0, true) }, late},
		"slow round": {func(a *Acceptor) { a.open.watch("a", vote(testStorage), 1, 0, time.Second, true) }, late + voteTrips*time.Second},
		"votes keep arriving": {func(a *Acceptor) {
			for _, name := range []string{"a", "b", "c", "d"} {
				time.Sleep(VoteAge / 2)
				a.open.watch(name, vote(testStorage), 1, 0, 0, true)
			}
		}, late},
		"dropped table": {func(a *Acceptor) {
			a.open.watch("a", vote(testStorage), 1, 0, time.Minute, true)
			a.open.watch("b", vote(other), 1, 0, time.Minute, true)
			a.FinishVotes([]row.StorageID{other})
		}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := &Acceptor{}
			a.open.init(vnodes.HostID{1}, nil)
			if c.arrive(a); c.after > 0 {
				time.Sleep(c.after - voteSpread - 1)
				if len(a.open.due()) > 0 {
					t.Errorf("%s: it is recovered too early", name)
				}
				time.Sleep(voteSpread + 1)
			}
			if len(a.open.due()) != 1 {
				t.Errorf("%s: it is not recovered after %v", name, c.after)
			}
		})
	}
}

func TestRoundsThatShareAnIDAreRecoveredApart(t *testing.T) {
	id := paxos.Ballot{Time: 1}
	at := func(key string) message.Participant {
		return message.Participant{Storage: testStorage, Key: []byte(key)}
	}
	for name, voteAt := range map[string]func(key string) *message.Vote{
		"lone writes": func(key string) *message.Vote {
			return &message.Vote{ID: id, Participants: []message.Participant{at(key)}, Lone: true}
		},
		"transactions with a primary": func(key string) *message.Vote {
			return &message.Vote{ID: id, Participants: []message.Participant{at(key), at("primary of " + key)}, Of: 3}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := &Acceptor{}
			a.open.init(vnodes.HostID{1}, nil)
			a.open.watch("a", voteAt("a"), 1, 0, 0, true)
			a.open.watch("b", voteAt("b"), 1, 0, 0, true)
			time.Sleep(VoteAge + voteSpread)
			for left := int64(2); left > 0; left-- {
				due := a.open.due()
				if a.OpenVotes() != left || len(due) != 1 || len(due[0].vote.Participants) != len(voteAt("a").Participants) {
					t.Fatalf("%s: %d are open, want %d; due: %+v", name, a.OpenVotes(), left, due)
				}
				a.recovered(due[0].vote, nil)
			}
		})
	}
}

func TestOpenWritesGetTimeToEnd(t *testing.T) {
	const soon, late = VoteAge / 4, VoteAge + voteSpread
	name := roundName(testStorage, 1, []byte("k"))
	accept := func(o *openVotes, name string, ballot uint64) {
		o.watch(name, &message.Vote{ID: paxos.Ballot{Time: ballot}, Lone: true}, 1, 0, 0, false)
	}
	for what, c := range map[string]struct {
		then        func(*openVotes) // after soon
		timeout     time.Duration
		left        int
		least, most time.Duration
	}{
		"committed": {func(o *openVotes) { o.forget(name) }, time.Minute, 0, soon, soon + votePoll},
		"followed by other writes": {func(o *openVotes) {
			o.forget(name)
			accept(o, name, 2)
			accept(o, roundName(testStorage, 2, []byte("l")), 3)
		}, time.Minute, 0, soon, soon + votePoll},
		"replaced without a commit": {func(o *openVotes) { accept(o, name, 2) }, time.Minute, 1, VoteAge, late},
		"abandoned":                 {func(*openVotes) {}, time.Minute, 1, VoteAge, late},
		"caller in a hurry":         {func(*openVotes) {}, VoteAge, 1, VoteAge / 2, VoteAge / 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			var o openVotes
			o.init(vnodes.HostID{1}, nil)
			accept(&o, name, 1)
			accept(&o, roundName(testStorage+1, 1, []byte("k")), 1)
			time.AfterFunc(soon, func() { c.then(&o) })
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			begun := time.Now()
			left := o.lingering(ctx, testStorage, func(vnodes.Token, []byte) bool { return true })
			if took := time.Since(begun); len(left) != c.left || took < c.least || took > c.most {
				t.Errorf("%s: %d partitions are left after %v, want %d after %v to %v",
					what, len(left), took, c.left, c.least, c.most)
			}
		})
	}
}

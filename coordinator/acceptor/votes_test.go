package acceptor

import (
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

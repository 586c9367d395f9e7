package acceptor

import (
	"slices"
	"testing"

	"github.com/nodedb/nodedb/gossip/paxos"
)

// A replica that merges from several others must not forget a commit: its proposer would apply it a second time.
func TestAdoptingKeepsRecentCommits(t *testing.T) {
	ballots := func(times []uint64) (list []paxos.Ballot) {
		for _, at := range times {
			list = append(list, paxos.Ballot{Time: at})
		}
		return list
	}
	for _, c := range []struct{ own, stored, want []uint64 }{
		{[]uint64{5, 0}, []uint64{7}, []uint64{7, 5, 0}},
		{[]uint64{7, 0}, []uint64{7, 5}, []uint64{7, 5, 0}},
		{[]uint64{8, 2, 0}, []uint64{9, 7, 6, 5}, []uint64{9, 8, 7, 6, 5}},
		{[]uint64{9, 7, 6, 5}, []uint64{2}, []uint64{9, 7, 6, 5}},
	} {
		if got := mergeRecent(ballots(c.own), ballots(c.stored)); !slices.Equal(got, ballots(c.want)) {
			t.Errorf("%v and %v: %v, want %v", c.own, c.stored, got, c.want)
		}
	}
}

package metalog

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes"
)

// Where the members have four times the tokens of their weight, as after many have left, one that joins needs more than it asked for: the entry must still be valid.
func TestAJoinAmongHeirsGetsItsShare(t *testing.T) {
	s := founded(t, 3)
	apply := func(e Entry) {
		t.Helper()
		e.ID = proposalID(int(s.Epoch) + 1)
		next, _, err := Apply(s, &e)
		if err != nil {
			t.Fatal(err)
		}
		s = next.withRing()
	}
	for i := range s.Members {
		m := &s.Members[i]
		m.Tokens = nil
		for k := range 8 {
			m.Tokens = append(m.Tokens, vnodes.MinToken/12*vnodes.Token(11-3*k-i)+1)
		}
	}
	apply(newMember(4, ip(4)))
	apply(Entry{Kind: EntryMove, Steps: chooseTokens(s, []Step{{Host: host(4), From: vnodes.StateWaiting, To: vnodes.StateJoining}})})
	m, _ := s.Member(host(4))
	if u := s.Ring.Unevenness(vnodes.Replication{Factor: 1}); u > 1.1 || m.State != vnodes.StateJoining || m.Weight != 2 {
		t.Errorf("%s, weight %d, %d tokens; the highest owns %.2f of the mean", m.State, m.Weight, len(m.Tokens), u)
	}
}

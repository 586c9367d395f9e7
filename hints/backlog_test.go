package hints

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
)

func TestABacklogEndsThoughNewerHintsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers()
		o := testOptions(disk.Crashable(), p)
		o.Segment = 200 // several segments
		s := open(t, o)
		defer closeStore(t, s)
		for _, h := range numbered(0, 20) {
			add(t, s, host(1), h)
		}
		backlog := s.Backlog()
		add(t, s, host(1), "newer")
		add(t, s, host(2), "newer")
		failing := map[string]bool{"hint 0019": true, "newer": true}
		p.answer = func(_ vnodes.HostID, mutation string) error {
			if failing[mutation] {
				return errors.New("not now")
			}
			return nil
		}
		run(s, 2*time.Second)
		want(t, "while the last marked hint fails", backlog.Waiting(), []vnodes.HostID{host(1)})
		p.set(func() { delete(failing, "hint 0019") })
		run(s, time.Minute)
		want(t, "after it was delivered", backlog.Waiting(), []vnodes.HostID{})
		want(t, "pending", s.PendingAll(), map[vnodes.HostID]int64{host(1): 1, host(2): 1})
	})
}

func TestTargetsOfATableSurviveARestart(t *testing.T) {
	o := testOptions(disk.Crashable(), newPeers())
	s := open(t, o)
	add(t, s, host(1), string((&row.Mutation{Storage: 7, Key: []byte("k")}).Append(nil)))
	for range 2 {
		if got, other := s.TargetsOf(7), s.TargetsOf(8); len(got) != 1 || got[0] != host(1) || other != nil {
			t.Errorf("the targets are %v, and %v for another table", got, other)
		}
		closeStore(t, s)
		s = open(t, o)
	}
	closeStore(t, s)
}

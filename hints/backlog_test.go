package hints

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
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

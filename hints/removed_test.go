package hints

import (
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
)

func TestARemovedPeerLeavesNoFileOnceItsHintsAreDelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, alive, removed := disk.Crashable(), true, false
		o := testOptions(fs, newPeers())
		o.Alive = func(vnodes.HostID) bool { return alive }
		o.Removed = func(vnodes.HostID) bool { return removed }
		s := open(t, o)
		defer closeStore(t, s)
		add(t, s, host(1), "for a member")
		run(s, 5*ReplayInterval)
		want(t, "files of a member", len(files(t, fs)), 1)

		for _, hint := range []string{"before the deletion", "after the deletion"} {
			alive, removed = false, true
			add(t, s, host(1), hint)
			run(s, 5*ReplayInterval)
			want(t, "pending "+hint, s.Pending(host(1)), 1)
			alive = true
			run(s, 5*ReplayInterval)
			want(t, "files of a removed peer", len(files(t, fs)), 0)
		}
	})
}

func TestTheLossesOfARemovedPeerAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(disk.Crashable(), newPeers())
		o.Removed = func(id vnodes.HostID) bool { return id == host(1) }
		s := open(t, o)
		defer closeStore(t, s)
		s.mu.Lock()
		s.lose(host(1), 1)
		s.lose(host(2), 1)
		s.mu.Unlock()
		run(s, 5*ReplayInterval)
		if lost := s.Lost(); len(lost) != 1 || lost[host(2)] != 1 {
			t.Errorf("the losses are %v, want only that of the member", lost)
		}
	})
}

package metalog

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes"
)

func (m *machine) greetAll() {
	m.log.Addresses.greetMembers(m.w.t.Context(), func(vnodes.HostID) bool { return false })
}

func TestAMembersLastReleaseIsRemembered(t *testing.T) {
	simulate(t, 3, 1, simnet.Faults{}, func(w *world) {
		w.machines[2].release = "0.10.0"
		w.bootstrapWith(20, 20, 19)
		first := w.machines[1]
		first.greetAll()
		w.machines[2].off()
		w.machines[3].off()
		first.restartAs(20)
		want := func(i int, release string) {
			if got := first.log.Addresses.Release(w.machines[i].host); got != release {
				t.Errorf("node %d has release %q, want %s", i, got, release)
			}
		}
		want(2, "0.10.0")
		want(3, "0.9.0")
		w.machines[2].release, w.machines[2].version = "", 19 // it goes back
		w.machines[2].on()
		w.machines[2].greetAll()
		want(2, "0.9.0")
	})
}

func TestAnEmptyNodeAtAMembersAddressIsNoticed(t *testing.T) {
	simulate(t, 3, 1, simnet.Faults{}, func(w *world) {
		w.foundAll(3)
		first, old := w.machines[1], w.machines[3]
		want := func(when string, emptied bool) {
			time.Sleep(emptyFresh)
			first.greetAll()
			if a := &first.log.Addresses; a.Emptied(old.host) != emptied || a.Emptied(w.machines[2].host) {
				t.Errorf("%s: want emptied: %t", when, emptied)
			}
		}
		old.off()
		want("down", false)
		w.machines[3] = &machine{w: w, i: 3, host: vnodes.HostID{15: 33}, name: "test", store: newStore()}
		w.machines[3].on(1)
		want("wiped", true)
		w.machines[3].off()
		want("stopped", false)
	})
}

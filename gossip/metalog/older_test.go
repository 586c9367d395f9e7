package metalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc/simnet"
)

// inOldCluster runs f on three members of an old release, and on a fourth machine that is off. A cluster of version 9
// has no recorded version.
func inOldCluster(t *testing.T, f func(w *world, old byte)) {
	for version, recorded := range map[byte]byte{9: 0, 16: 16, PreviousVersion - 1: PreviousVersion - 1} {
		t.Run(fmt.Sprint(version), func(t *testing.T) {
			simulate(t, 4, 1, simnet.Faults{}, func(w *world) {
				w.bootstrapWith(version, version, version)
				w.wantVersion(recorded, "at first")
				f(w, version)
			})
		})
	}
}

// raise restarts a machine with this release, and returns what its RaiseVersion will return.
func (m *machine) raise() <-chan error {
	m.restartAs(EntryVersion)
	done, log := make(chan error, 1), m.log
	go func() { done <- log.RaiseVersion(context.Background(), m.say) }()
	return done
}

func (w *world) stopAll() {
	for _, m := range w.machines[1:] {
		m.off()
	}
}

func TestOldClusterIsRaisedAtOnceWhenAllMembersStart(t *testing.T) {
	inOldCluster(t, func(w *world, _ byte) {
		w.stopAll()
		began := time.Now()
		for _, done := range []<-chan error{w.machines[1].raise(), w.machines[2].raise(), w.machines[3].raise()} {
			w.wantSuccess(<-done)
		}
		if took := time.Since(began); took > silentPatience/4 {
			w.t.Errorf("it took %s", took)
		}
		w.wantVersion(EntryVersion, "after the start")
	})
}

func TestRollingAnOldClusterChangesNothing(t *testing.T) {
	inOldCluster(t, func(w *world, old byte) {
		before := w.agree()
		for _, m := range w.machines[1:3] { // the second attempt has a majority
			err := <-m.raise()
			if !errors.Is(err, ErrTooOld) || !strings.Contains(err.Error(), "10.0.0.3. Stop all nodes") {
				w.t.Errorf("machine %d: %v", m.i, err)
			}
		}
		w.wantVersion(before.Version, "after the refusal")
		w.machines[1].restartAs(old)
		w.machines[2].restartAs(old)
		if after := w.agree(); after.Epoch != before.Epoch {
			w.t.Errorf("the epoch went from %d to %d", before.Epoch, after.Epoch)
		}
	})
}

func TestDeadMemberDelaysTheRaiseOnlyForAWhile(t *testing.T) {
	inOldCluster(t, func(w *world, _ byte) {
		w.stopAll()
		began := time.Now()
		for _, done := range []<-chan error{w.machines[1].raise(), w.machines[2].raise()} {
			w.wantSuccess(<-done)
		}
		if took := time.Since(began); took < silentPatience || took > 2*silentPatience {
			w.t.Errorf("it took %s", took)
		}
		w.machines[3].holds = true // which is too late to matter
		w.wantSuccess(<-w.machines[3].raise())
		w.wantVersion(EntryVersion, "after the third member has returned")
	})
}

func TestRaiseWaitsForAMajorityOfTheVoters(t *testing.T) {
	inOldCluster(t, func(w *world, _ byte) {
		w.stopAll()
		first := w.machines[1]
		done := first.raise()
		time.Sleep(10 * silentPatience)
		first.mu.Lock()
		advised := slices.ContainsFunc(first.said, func(line string) bool { return strings.Contains(line, "nodedb recover") })
		first.mu.Unlock()
		if len(done) > 0 || !advised {
			w.t.Fatalf("alone, it has returned %d times, and given advice: %t", len(done), advised)
		}
		second := w.machines[2].raise()
		w.wantSuccess(errors.Join(<-done, <-second))
	})
}

func TestUpgradeOfAnOldClusterCannotBeHeld(t *testing.T) {
	inOldCluster(t, func(w *world, _ byte) {
		before := w.agree().Version
		w.stopAll()
		for _, m := range w.machines[1:4] {
			m.holds = true
			w.wantError(<-m.raise(), "cannot be held")
		}
		w.wantVersion(before, "after the refusal")
	})
}

func TestNoNodeJoinsAnOldCluster(t *testing.T) {
	inOldCluster(t, func(w *world, _ byte) {
		joiner := w.machines[4]
		joiner.on(1)
		w.wantError(joiner.in(), "upgrade the cluster first")
		if members := w.machines[1].log.State().Members; len(members) != 3 {
			w.t.Errorf("%d members", len(members))
		}
	})
}

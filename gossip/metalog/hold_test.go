package metalog

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes"
)

// wantVersion gives an upgrade the time to finish by itself, and checks the cluster version.
func (w *world) wantVersion(want byte, when string) {
	w.t.Helper()
	time.Sleep(2 * maxUpgradePause)
	if got := w.agree().Version; got != want {
		w.t.Fatalf("cluster version %d %s, want %d", got, when, want)
	}
}

func (w *world) wantError(err error, says string) {
	w.t.Helper()
	if err == nil || !strings.Contains(err.Error(), says) {
		w.t.Errorf("want an error that says %q, got %v", says, err)
	}
}

func (w *world) wantSuccess(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func TestHeldUpgradeWaitsForTheOperator(t *testing.T) {
	simulate(t, 3, 1, simnet.Faults{}, func(w *world) {
		w.bootstrapWith(PreviousVersion, PreviousVersion, PreviousVersion)
		ctx, first, last := w.t.Context(), w.machines[1], w.machines[3]
		first.restartAs(EntryVersion)
		w.wantSuccess(first.log.HoldUpgrade(ctx))
		w.wantError(first.log.FinishUpgrade(ctx), "Upgrade these nodes first: 10.0.0.2, 10.0.0.3.")
		for _, m := range w.machines[1:] {
			m.off()
		}
		for _, m := range w.machines[1:] {
			m.version = EntryVersion
			m.on()
		}
		w.wantVersion(PreviousVersion, "after a restart of all nodes")

		w.wantError(last.log.Require(ctx, EntryVersion, "A feature"), "nodedb upgrade finish")
		last.mustRefuse(&Entry{Kind: EntryUpgrade, Upgrade: EntryVersion}, "the upgrade is held")
		last.mustAccept(role("r"))

		last.restartAs(PreviousVersion)
		w.wantError(first.log.FinishUpgrade(ctx), "Upgrade these nodes first: 10.0.0.3.")
		last.off()
		w.wantError(first.log.FinishUpgrade(ctx), "their release is unknown: 10.0.0.3.")
		last.restartAs(EntryVersion)
		w.wantVersion(PreviousVersion, "after finishing was refused")

		w.wantSuccess(last.log.FinishUpgrade(ctx))
		w.wantVersion(EntryVersion, "after the finish")
		w.wantSuccess(first.log.FinishUpgrade(ctx))
		w.wantError(first.log.HoldUpgrade(ctx), "no upgrade to hold")
		if first.restartAs(EntryVersion + 1); first.log.Gate.UpgradeHeld() {
			t.Error("the hold applies to the next upgrade too")
		}
	})
}

func TestHoldOutlivesItsHolder(t *testing.T) {
	simulate(t, 4, 1, simnet.Faults{}, func(w *world) {
		w.bootstrapWith(PreviousVersion, PreviousVersion, PreviousVersion)
		holder, joiner := w.machines[1], w.machines[4]
		holder.holds = true
		for _, m := range w.machines[1:4] {
			m.restartAs(EntryVersion)
		}
		w.wantVersion(PreviousVersion, "with one holder")
		holder.off()
		remove := Step{Host: holder.host, From: vnodes.StateNormal, To: vnodes.StateRemoving}
		w.machines[2].mustAccept(&Entry{Kind: EntryMove, Steps: []Step{remove}})
		w.machines[2].restartAs(EntryVersion)
		w.machines[3].restartAs(EntryVersion)
		joiner.on(2)
		w.wantSuccess(joiner.in())
		w.wantVersion(PreviousVersion, "after another node took the holder's place")
		if !joiner.log.Gate.UpgradeHeld() {
			t.Error("the new node has not learned of the hold")
		}
	})
}

func TestHoldOptionIsStored(t *testing.T) {
	simulate(t, 1, 1, simnet.Faults{}, func(w *world) {
		w.bootstrapWith(PreviousVersion)
		m := w.machines[1]
		for _, m.holds = range []bool{true, false, true} {
			m.restartAs(EntryVersion)
			w.wantVersion(PreviousVersion, "after a restart")
		}
		w.wantSuccess(m.log.FinishUpgrade(w.t.Context()))
		if m.restartAs(EntryVersion); m.log.Gate.UpgradeHeld() {
			t.Error("the option holds an upgrade that has finished")
		}
	})
}

// A hold that arrives while a slow node is finishing the upgrade either succeeds and lasts, or says that it is too late.
func TestHoldRacesWithTheFinish(t *testing.T) {
	outcomes := map[byte]int{}
	for delay := time.Duration(0); delay < 2*time.Second; delay += 50 * time.Millisecond {
		simulate(t, 3, 1, simnet.Faults{}, func(w *world) {
			w.bootstrapWith(EntryVersion, EntryVersion, PreviousVersion)
			time.Sleep(40 * time.Second) // the others now try rarely
			w.net.Slow(rpcAddress(3), 100*time.Millisecond)
			w.machines[3].restartAs(EntryVersion)
			time.Sleep(delay)
			want := byte(PreviousVersion)
			if err := w.machines[1].log.HoldUpgrade(w.t.Context()); errors.Is(err, ErrInvalid) {
				want = EntryVersion
			}
			w.wantVersion(want, "with a hold after "+delay.String())
			outcomes[want]++
		})
	}
	if len(outcomes) != 2 {
		t.Errorf("the delays don't span the race: %v", outcomes)
	}
}

func TestEntriesThatVersion16LacksWaitFor17(t *testing.T) {
	for e, want := range map[*Entry]byte{
		{Kind: EntryDatacenter}:                 16,
		{Kind: EntrySchema, Change: []byte{12}}: 16,
		{Kind: EntryDatacenter + 1}:             17,
		{Kind: EntrySchema, Change: []byte{13}}: 17,
	} {
		if got := e.Version(); got != want {
			t.Errorf("%s %v has version %d, want %d", e.Kind, e.Change, got, want)
		}
	}
}

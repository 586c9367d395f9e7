package metalog

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func role(name string) *Entry {
	return &Entry{Kind: EntrySchema, Change: (&schema.Change{Op: schema.CreateRole, Name: name}).Append(nil)}
}

// bootstrapWith starts one machine for each version, and waits until they are a cluster.
func (w *world) bootstrapWith(versions ...byte) {
	w.t.Helper()
	var all []int
	for i := range versions {
		all = append(all, i+1)
	}
	for i, version := range versions {
		w.machines[i+1].version = version
		w.machines[i+1].on(all...)
	}
	for _, i := range all {
		if err := w.machines[i].in(); err != nil {
			w.t.Fatal(err)
		}
	}
}

func (m *machine) restartAs(version byte) {
	m.off()
	m.version = version
	m.on()
}

func (m *machine) mustRefuse(e *Entry, says string) {
	m.w.t.Helper()
	epoch := m.log.State().Epoch
	_, _, err := m.log.Propose(context.Background(), e)
	if !errors.Is(err, ErrOlderMember) || !errors.Is(err, schema.ErrInvalid) || !strings.Contains(err.Error(), says) {
		m.w.t.Errorf("want a refusal that says %q, got %v", says, err)
	}
	if m.log.State().Epoch != epoch {
		m.w.t.Error("the refused entry was written")
	}
}

func (m *machine) mustAccept(e *Entry) {
	m.w.t.Helper()
	if _, _, err := m.log.Propose(context.Background(), e); err != nil {
		m.w.t.Errorf("%s: %v", e.Kind, err)
	}
}

func TestEntriesWaitForTheOldestMember(t *testing.T) {
	simulate(t, 3, 1, simnet.Faults{}, func(w *world) {
		w.bootstrapWith(EntryVersion, EntryVersion, PreviousVersion)
		first, old := w.machines[1], w.machines[3]
		newest := &Entry{Kind: EntryUpgrade, Upgrade: EntryVersion}
		first.mustAccept(role("r"))
		first.mustRefuse(newest, "Upgrade these nodes first: 10.0.0.3.")
		old.off()
		first.mustRefuse(newest, "Upgrade these nodes first: 10.0.0.3.")
		first.restartAs(EntryVersion)
		first.mustRefuse(newest, "their release is unknown: 10.0.0.3.")

		old.restartAs(PreviousVersion)
		if err := first.log.Require(context.Background(), EntryVersion, "X"); !errors.Is(err, ErrOlderMember) {
			t.Errorf("Require with a member of the previous release: %v", err)
		}
		w.wantVersion(PreviousVersion, "before the last member is upgraded")
		old.restartAs(EntryVersion)
		time.Sleep(2 * minUpgradePause)
		if v := w.agree().Version; v != EntryVersion {
			t.Errorf("cluster version %d after the last member is upgraded", v)
		}
	})
}

func TestDeadMemberIsNotTakenForAnOldOne(t *testing.T) {
	for name, version := range map[string]byte{"a new cluster": EntryVersion, "during an upgrade": PreviousVersion} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, 1, simnet.Faults{}, func(w *world) {
				w.bootstrapWith(EntryVersion, EntryVersion, version)
				if version != EntryVersion {
					time.Sleep(2 * minUpgradePause) // the members have been asked once
				}
				w.machines[3].off()
				w.machines[1].mustAccept(role("r"))
			})
		})
	}
}

func TestMemberThatNeverAnsweredCanBeRemoved(t *testing.T) {
	simulate(t, 5, 1, simnet.Faults{}, func(w *world) {
		w.bootstrapWith(slices.Repeat([]byte{PreviousVersion}, 5)...)
		w.machines[4].off()
		w.machines[5].off()
		for _, m := range w.machines[1:4] {
			m.restartAs(EntryVersion)
		}
		for _, dead := range w.machines[4:] {
			step := Step{Host: dead.host, From: vnodes.StateNormal, To: vnodes.StateRemoving}
			w.machines[1].mustAccept(&Entry{Kind: EntryMove, Steps: []Step{step}})
		}
		time.Sleep(2 * maxUpgradePause)
		if v := w.agree().Version; v != EntryVersion {
			t.Errorf("cluster version %d after the dead members were removed", v)
		}
	})
}

// Apply accepts the replacement of the only node with tokens from cluster version 10 on, and older logs keep their meaning.
func TestReplacingTheOnlyReplicaDependsOnTheClusterVersion(t *testing.T) {
	replace := &Entry{Kind: EntryMove, ID: [16]byte{1}, Steps: []Step{
		{Host: host(1), From: vnodes.StateNormal, To: vnodes.StateRemoving},
		{Host: host(3), From: vnodes.StateWaiting, To: vnodes.StateJoining, Tokens: []vnodes.Token{5}},
	}}
	st := &State{Catalog: schema.Empty(), Voters: []vnodes.HostID{host(2)}, Members: []Member{
		{Node: vnodes.Node{ID: host(1), State: vnodes.StateNormal, Weight: 1, Tokens: []vnodes.Token{5}}},
		{Node: vnodes.Node{ID: host(2), State: vnodes.StateNormal}},
		{Node: vnodes.Node{ID: host(3), State: vnodes.StateWaiting, Weight: 1}},
	}}
	if _, _, err := Apply(st, replace); !errors.Is(err, ErrInvalid) {
		t.Errorf("without a cluster version: %v", err)
	}
	st.Version = 10
	moving, _, err := Apply(st, replace)
	if err != nil {
		t.Fatal(err)
	}
	giveUp := &Entry{Kind: EntryRemoveMember, ID: [16]byte{2}, Host: host(3)}
	empty, _, err := Apply(moving, giveUp)
	if err != nil {
		t.Fatal(err)
	}
	if err := admit(moving, empty, giveUp); !errors.Is(err, ErrInvalid) {
		t.Errorf("removing the replacement, which leaves no tokens: %v", err)
	}
}

func TestOlderNodeCannotJoinAnUpgradedCluster(t *testing.T) {
	simulate(t, 2, 1, simnet.Faults{}, func(w *world) {
		w.bootstrapWith(EntryVersion)
		old := w.machines[2]
		old.version = PreviousVersion
		old.on(1)
		err := old.in()
		if err == nil || !strings.Contains(err.Error(), "upgrade the node before it joins") {
			t.Errorf("joining: %v", err)
		}
		if members := w.machines[1].log.State().Members; len(members) != 1 {
			t.Errorf("%d members", len(members))
		}
	})
}

// Whatever is added after version 9 gets a later version without anybody listing it.
func TestNewKindsOfEntryAreGated(t *testing.T) {
	for kind := EntryHorizons + 1; kind != 0; kind++ {
		if v := (&Entry{Kind: kind}).Version(); v <= 9 {
			t.Errorf("%s has version %d", kind, v)
		}
	}
	for _, kind := range []EntryKind{EntrySchema, EntryMove} {
		if v := (&Entry{Kind: kind, Change: []byte{7}}).Version(); v <= 9 {
			t.Errorf("%s with a schema change of version 7 has version %d", kind, v)
		}
	}
}

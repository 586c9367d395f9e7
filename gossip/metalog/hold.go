package metalog

import (
	"context"
	"fmt"
	"sync/atomic"
)

// upgradeHold keeps the cluster version where it is, so that all nodes can still go back to the previous release.
//
// A hold can't be an entry of the log, which the previous release must be able to read. It travels in VerbHello instead,
// and every node that hears of it stores it. The previous release ignores both the field and the key.
//
//	H1  A proposer greets all members before it raises the cluster version (checkMembers). So the answer that reports a
//	    member's new release also reports its hold.
//	H2  A hold names the cluster version that it keeps, and ends when FinishUpgrade raises that version. It is never
//	    withdrawn, so the highest value is the newest, and a member that was down can't bring an ended hold back.
//
// The value of keyHold is one byte: that cluster version.
type upgradeHold struct {
	version atomic.Uint32 // 0: no upgrade was ever held
	stored  atomic.Uint32 // the value of keyHold
}

func (h *upgradeHold) raise(version byte) {
	for {
		was := h.version.Load()
		if uint32(version) <= was || h.version.CompareAndSwap(was, uint32(version)) {
			return
		}
	}
}

// currentHold returns the hold that is in force, or 0.
func (g *VersionGate) currentHold() byte {
	st := g.state()
	if !g.supports(st) {
		return 0
	}
	if held := byte(g.hold.version.Load()); held >= st.Version {
		return held
	}
	if g.o.HoldUpgrade && st.Version < g.o.Version {
		return st.Version
	}
	return 0
}

// UpgradeHeld reports whether the upgrade to this node's release waits for FinishUpgrade.
func (g *VersionGate) UpgradeHeld() bool {
	return g.currentHold() != 0 && g.state().Version < g.o.Version
}

// HoldUpgrade keeps the upgrade to this node's release from finishing by itself. It fails if the upgrade has finished.
func (l *Log) HoldUpgrade(ctx context.Context) error {
	st := l.state.Load()
	if st == nil {
		return ErrNoCluster
	}
	if st.Version < l.o.Version {
		if err := l.spreadHold(ctx, st); err != nil {
			return fmt.Errorf("the hold is not confirmed, so try again: %w", err)
		}
	}
	if !l.Gate.UpgradeHeld() {
		return invalid("there is no upgrade to hold: the cluster is already at protocol version %d. "+
			"To hold the next upgrade, start its nodes with NODEDB_HOLD_UPGRADE=true", l.ClusterVersion())
	}
	return nil
}

func (l *Log) spreadHold(ctx context.Context, st *State) error {
	l.Gate.hold.raise(st.Version)
	if err := l.own(l.Gate.storeHold); err != nil {
		return err
	}
	l.Gate.askVersions(ctx, st.Members)
	// Another proposer may have passed the gate already. An entry that changes nothing settles the race: that
	// proposer's entry is either decided before it, or has to pass the gate again.
	_, _, err := l.Propose(ctx, &Entry{Kind: EntryUpgrade, Upgrade: st.Version, byOperator: true})
	return err
}

// FinishUpgrade raises the cluster version to this release's, which ends a hold. Every member has to answer, because a
// member that is down may have gone back to the previous release since its last answer.
func (l *Log) FinishUpgrade(ctx context.Context) error {
	if l.ClusterVersion() >= l.o.Version {
		return nil
	}
	l.Gate.versions.forget()
	_, _, err := l.Propose(ctx, &Entry{Kind: EntryUpgrade, Upgrade: l.o.Version, byOperator: true})
	return err
}

// checkHold refuses a change that would finish a held upgrade as a side effect.
func (g *VersionGate) checkHold(n need) error {
	if n.endsHold || !g.UpgradeHeld() {
		return nil
	}
	return &versionError{fmt.Sprintf("%s requires protocol version %d, but the upgrade is held at version %d. "+
		"When all nodes run the new release and need not go back, run: nodedb upgrade finish",
		n.what, n.version, g.state().Version)}
}

// learnHold adopts the hold in a hello of this cluster. It doesn't block.
func (g *VersionGate) learnHold(h *hello) {
	if st := g.state(); st != nil && h.Cluster == st.ClusterID {
		g.adoptHold(h.Hold)
	}
}

// adoptHold puts a hold in force, and has it stored. If storing fails, the next hello or keepVersion tries again.
func (g *VersionGate) adoptHold(version byte) {
	if uint32(version) <= g.hold.stored.Load() {
		return
	}
	g.hold.raise(version)
	_ = g.queue(func() {
		if err := g.storeHold(); err != nil {
			g.logger.Warn("cannot store that the upgrade is held; retrying", "why", err)
		}
	})
}

// storeHold is run by the log's goroutine.
func (g *VersionGate) storeHold() error {
	version := g.hold.version.Load()
	if version == g.hold.stored.Load() {
		return nil
	}
	if err := g.o.Store.PutSystemMeta(map[string][]byte{keyHold: {byte(version)}}); err != nil {
		return err
	}
	g.hold.stored.Store(version)
	g.logger.Info("the upgrade is held until nodedb upgrade finish is run", "cluster_version", g.state().Version)
	return nil
}

func (g *VersionGate) loadHold() error {
	raw, err := g.o.Store.GetSystem(keyHold)
	switch {
	case err != nil:
		return fmt.Errorf("metadata log: read the hold of the upgrade: %w", err)
	case raw == nil:
		return nil
	case len(raw) != 1:
		return fmt.Errorf("%w: the hold of the upgrade has %d bytes", ErrCorrupt, len(raw))
	}
	g.hold.raise(raw[0])
	g.hold.stored.Store(uint32(raw[0]))
	return nil
}

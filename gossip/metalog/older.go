package metalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// This file upgrades a cluster that is older than the previous release. The operator stops all nodes, and starts them with
// this release. Each node then runs only the log, until one of them has had an EntryUpgrade decided.
//
// Until that entry, a node stores nothing that its former release can't read. So a node that gives up can go back.

// PreviousVersion is the protocol version of the previous release, and the oldest cluster version at which a node serves.
const PreviousVersion = EntryVersion - 1

const (
	// silentPatience is how long a node waits for all members, one of which may turn out to run an older release.
	silentPatience = 30 * time.Second
	// raisePause is the pause between two attempts to raise the version, for each membersPerPause members.
	raisePause = 250 * time.Millisecond
)

// ErrTooOld says that this release can't work beside the nodes of a cluster, nor hold its upgrade.
var ErrTooOld = errors.New("the cluster is too old for a rolling upgrade")

// Upgraded reports whether no release before the previous one can return to the cluster.
func (s *State) Upgraded() bool { return s.Version >= PreviousVersion }

func (g *VersionGate) supports(st *State) bool { return st != nil && st.Version >= g.o.Version-1 }

// TooOld reports whether this node is a member of a cluster that needs RaiseVersion. It takes no lock.
func (g *VersionGate) TooOld() bool {
	st := g.state()
	return st != nil && !g.supports(st)
}

// awaitSupported waits for a state that this release can serve. It returns false when the log has stopped.
func (l *Log) awaitSupported() bool {
	for _, changed := l.applied(); !l.Gate.supports(l.State()); _, changed = l.applied() {
		select {
		case <-changed:
		case <-l.ctx.Done():
			return false
		}
	}
	return true
}

// RaiseVersion returns once the cluster is not TooOld. It fails with ErrTooOld if a member runs an older release, and
// waits for as long as no majority of the voters answers. progress gets a line now and then, and may be nil.
// REQUIRES: Addresses.Run has not begun.
func (l *Log) RaiseVersion(ctx context.Context, progress func(string)) error {
	r, reported := raiser{l, time.Now()}, time.Now()
	for l.Gate.TooOld() {
		err := r.try(ctx)
		if errors.Is(err, ErrTooOld) {
			return err
		}
		if err == nil {
			continue
		}
		if progress != nil && time.Since(reported) >= reportEvery {
			reported = time.Now()
			progress(fmt.Sprintf("upgrading the cluster: %v", err))
		}
		if !l.sleep(ctx, raisePause*time.Duration(1+len(l.State().Members)/membersPerPause)) {
			return l.whyEnded(ctx)
		}
	}
	l.logger.Info("the upgrade is finished", "cluster_version", l.ClusterVersion())
	return l.WaitFor(ctx, rpc.Peer{}, l.State().Epoch)
}

// raiser is one call of RaiseVersion.
type raiser struct {
	log   *Log
	began time.Time
}

// try makes one attempt. An error other than ErrTooOld says what it waits for.
func (r raiser) try(ctx context.Context) error {
	l := r.log
	// Any node may have another address since it stopped.
	l.Addresses.publishOwn()
	l.Addresses.greetMembers(ctx, func(id vnodes.HostID) bool { return l.Gate.versions.get(id) != 0 })
	l.Gate.versions.forget()
	l.Gate.askVersions(ctx, l.State().Members)
	members := slices.DeleteFunc(slices.Clone(l.State().Members), isRemoving)
	older, silent := l.Gate.lagging(members, l.o.Version)
	switch {
	case !l.Gate.TooOld():
		return nil
	case l.Behind() && (len(older) > 0 || l.o.HoldUpgrade): // the cluster may have been upgraded while this node was down
		return errors.New("fetching newer metadata from the other nodes")
	case len(older) > 0:
		return fmt.Errorf("%w: these nodes run an older release: %s. Stop all nodes, install this release on each, and "+
			"start them. Until then, this node can run its former release again", ErrTooOld, firstAddresses(older))
	case l.o.HoldUpgrade:
		return fmt.Errorf("%w, so its upgrade cannot be held or undone. Take a backup with the former release, and then "+
			"start without hold_upgrade (NODEDB_HOLD_UPGRADE)", ErrTooOld)
	case len(silent) > 0 && time.Since(r.began) < silentPatience:
		return fmt.Errorf("waiting up to %s for %s", silentPatience, firstAddresses(silent))
	}
	_, _, err := l.Propose(ctx, &Entry{Kind: EntryUpgrade, Upgrade: l.o.Version})
	if errors.Is(err, ErrNoQuorum) {
		return fmt.Errorf("%w. Start them with this release. If they are permanently lost, start the other nodes with "+
			"their former release, and run nodedb recover first", err)
	}
	return err
}

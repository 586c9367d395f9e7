package metalog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file is the version gate. A release has a protocol version (EntryVersion), and every entry and RPC verb has the
// version that introduced it. The cluster version (State.Version) is a version that all members understand.
//
//	V1  No entry is offered unless every member understands it. proposer.round checks that at the state which the
//	    entry would follow, so callers of Propose need no check of their own.
//	V2  The cluster version only rises, and a node of a lower version is not added as a member.
//	V3  No verb newer than the cluster version is sent (rpc.Gate).
//	V4  While an upgrade is held, only FinishUpgrade raises the cluster version (hold.go).
//	V5  A node serves only if the cluster version is this release's or the previous one's. Raising an older cluster's
//	    version is the one exception to V1 (older.go).
//
// Once the cluster version covers an entry, no member is asked, and it doesn't matter which members are down.

// firstClusterVersion is the first version that the log records. In a cluster of older releases State.Version is 0.
const firstClusterVersion = 10

// Bounds of the pause between attempts to raise the cluster version. The pause doubles. An attempt queries all members,
// so the upper bound applies to each membersPerPause of them. The node that is upgraded last makes its attempt at once.
const (
	minUpgradePause = time.Second
	maxUpgradePause = 30 * time.Second
	membersPerPause = 10
)

// ErrOlderMember says that something needs a newer release than some member is known to run.
var ErrOlderMember = errors.New("metadata log: a member runs an older release")

// versionError is an ErrOlderMember. Clients and operators see it as an invalid request.
type versionError struct{ message string }

func (e *versionError) Error() string { return e.message }

func (e *versionError) Unwrap() []error {
	return []error{ErrOlderMember, ErrInvalid, &schema.Error{Kind: schema.ErrInvalid, Msg: e.message}}
}

// VersionGate knows the members' releases and whether the upgrade is held, and refuses what these don't allow. It
// proposes nothing: the Log raises the cluster version.
type VersionGate struct {
	o      *Options
	logger *slog.Logger
	state  func() *State
	hello  func() *hello           // returns this node's greeting
	queue  func(task func()) error // hands a task to the log's goroutine
	heard  func(rpc.Peer, uint64)  // has newer entries pulled from a peer

	versions memberVersions
	hold     upgradeHold
}

// memberVersions remembers what each member answered last, for the time in which it is down.
type memberVersions struct {
	mu   sync.Mutex
	last map[vnodes.HostID]byte
}

func (v *memberVersions) set(id vnodes.HostID, version byte) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.last == nil {
		v.last = map[vnodes.HostID]byte{}
	}
	v.last[id] = version
}

// lower notes the version in a member's greeting, if the member was rolled back since its last answer.
func (v *memberVersions) lower(id vnodes.HostID, version byte) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if version != 0 && version < v.last[id] {
		v.last[id] = version
	}
}

func (v *memberVersions) forget() {
	v.mu.Lock()
	defer v.mu.Unlock()
	clear(v.last)
}

// get returns 0 for a member that has not answered since this process started.
func (v *memberVersions) get(id vnodes.HostID) byte {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.last[id]
}

// ClusterVersion is the version that all members are recorded to understand, or 0. It takes no lock.
func (l *Log) ClusterVersion() byte {
	if st := l.state.Load(); st != nil {
		return st.Version
	}
	return 0
}

// Has reports whether all members are recorded to have a feature.
func (s *State) Has(f feature.Feature) bool { return f.In(s.Version) }

// Require returns nil if the cluster version is at least version, and raises it first if all members allow that.
// Otherwise the error names the hold or the members to upgrade, after what: a subject such as "Reopening a table".
func (l *Log) Require(ctx context.Context, version byte, what string) error {
	st := l.state.Load()
	if st == nil {
		return ErrNoCluster
	}
	if st.Version >= version {
		return nil
	}
	if err := l.Gate.checkMembers(ctx, need{what: what, version: version}, st.Members); err != nil {
		return err
	}
	_, _, err := l.Propose(ctx, &Entry{Kind: EntryUpgrade, Upgrade: version})
	return err
}

// keepVersion raises the cluster version to this release's as soon as all members run it, unless the upgrade is held.
func (l *Log) keepVersion() {
	if !l.awaitSupported() || l.ClusterVersion() >= l.o.Version {
		return
	}
	l.Gate.adoptHold(l.Gate.currentHold()) // that of Options.HoldUpgrade
	told := ""
	longest := maxUpgradePause * time.Duration(max(1, len(l.State().Members)/membersPerPause))
	for pause := minUpgradePause; l.sleep(l.ctx, pause); pause = min(2*pause, longest) {
		if l.Gate.UpgradeHeld() {
			l.Gate.adoptHold(l.Gate.currentHold())
			pause = minUpgradePause // no member is asked, and the finish is logged soon after it happens
			continue
		}
		err := l.Require(l.ctx, l.o.Version, "Finishing the upgrade")
		if err == nil {
			l.logger.Info("the upgrade is finished: all members run this release", "cluster_version", l.o.Version)
			return
		}
		if err.Error() != told && l.ctx.Err() == nil {
			told = err.Error()
			l.logger.Info("the upgrade is not finished yet", "why", err)
		}
	}
}

// need is what an entry or a feature requires of the members.
type need struct {
	what    string
	version byte
	// skipSilent lets the change go ahead although some members have never answered.
	skipSilent bool
	// endsHold lets the change go ahead although the upgrade is held.
	endsHold bool
}

// checkEntry refuses an entry that takes st to next if a member would not understand it (V1, V2).
func (g *VersionGate) checkEntry(ctx context.Context, st, next *State, e *Entry) error {
	if e.Kind == EntryAddMember {
		return g.checkJoiner(ctx, &e.Node, st.Version)
	}
	version := e.Version()
	if version <= max(st.Version, 1) {
		return nil
	}
	n := need{what: "This change", version: version, skipSilent: !g.supports(st)}
	if e.byOperator {
		n.what, n.endsHold = "Finishing the upgrade", true
	}
	return g.checkMembers(ctx, n, next.Members)
}

// checkJoiner refuses a node that could not read the cluster's metadata.
func (g *VersionGate) checkJoiner(ctx context.Context, joiner *vnodes.Node, version byte) error {
	g.askVersion(ctx, joiner)
	if has := g.versions.get(joiner.ID); has != 0 && has < version {
		return &versionError{fmt.Sprintf("%s runs a release of protocol version %d, and the cluster is at version %d: upgrade the node before it joins",
			joiner.Address, has, version)}
	}
	return nil
}

// checkMembers asks the members for their versions, and judges each by its latest answer.
func (g *VersionGate) checkMembers(ctx context.Context, n need, members []Member) error {
	members = slices.DeleteFunc(slices.Clone(members), isRemoving)
	if g.checkHold(n) == nil {
		g.askVersions(ctx, members) // an answer may bring a hold
	}
	if err := g.checkHold(n); err != nil {
		return err
	}
	older, silent := g.lagging(members, n.version)
	if n.skipSilent {
		silent = nil
	}
	if len(older)+len(silent) == 0 {
		return nil
	}
	message := fmt.Sprintf("%s requires all nodes to run a release of protocol version %d or later.", n.what, n.version)
	if len(older) > 0 {
		message += fmt.Sprintf(" Upgrade these nodes first: %s.", firstAddresses(older))
	}
	if len(silent) > 0 {
		message += fmt.Sprintf(" These nodes don't answer, so their release is unknown: %s. Start, replace or remove them.", firstAddresses(silent))
	}
	return &versionError{message}
}

func isRemoving(m Member) bool { return m.State == vnodes.StateRemoving }

// lagging returns the addresses of the members that have answered with a lower version, and of those that have not answered.
func (g *VersionGate) lagging(members []Member, version byte) (older, silent []string) {
	for i := range members {
		if has := g.versions.get(members[i].ID); has == 0 {
			silent = append(silent, members[i].Address)
		} else if has < version {
			older = append(older, members[i].Address)
		}
	}
	return older, silent
}

// askVersions greets all members at once, which also exchanges holds with them.
func (g *VersionGate) askVersions(ctx context.Context, members []Member) {
	var asking sync.WaitGroup
	for i := range members {
		asking.Go(func() { g.askVersion(ctx, &members[i].Node) })
	}
	asking.Wait()
}

// askVersion updates what is remembered of a node's version. If the node doesn't answer, its last answer stays.
func (g *VersionGate) askVersion(ctx context.Context, n *vnodes.Node) {
	if n.ID == g.o.Self {
		g.versions.set(n.ID, g.o.Version)
		return
	}
	var h hello
	peer := rpc.Peer{ID: n.ID, Addr: g.o.Book.Of(n).Peer}
	if call(ctx, g.o.Transport, peer, rpc.VerbHello, callTimeout, encode(g.hello()), &h) != nil {
		return
	}
	g.learnHold(&h)
	g.versions.set(n.ID, max(h.Version, 1))       // releases before firstClusterVersion report none
	if g.TooOld() && h.Version >= g.o.Version-1 { // gossip, which would bring the news, has not begun
		g.heard(peer, h.Epoch)
	}
}

// firstAddresses lists at most ten addresses, in order.
func firstAddresses(list []string) string {
	const most = 10
	slices.Sort(list)
	if len(list) <= most {
		return strings.Join(list, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(list[:most], ", "), len(list)-most)
}

// foundingVersion is the cluster version that the seed nodes bootstrap a cluster with: the lowest of theirs.
func (f *founder) foundingVersion(nodes []vnodes.Node) byte {
	version := f.log.o.Version
	for i := range nodes {
		if v := f.views[nodes[i].Address]; v != nil {
			version = min(version, v.hello.Version)
		}
	}
	if version < firstClusterVersion {
		return 0
	}
	return version
}

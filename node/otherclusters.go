package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file finds other clusters, and carries out what otherclusters_rule.go decides. It deletes nothing.

const (
	// The pause between two looks doubles from minLookPause. It stays short while something may have to be done.
	minLookPause   = time.Second
	shortLookPause = 5 * time.Second
	maxLookPause   = time.Hour
	// visitPause is the least time between two visits of callers' clusters.
	visitPause = 2 * time.Second
	// maxLeads bounds the callers that wait, and the members' addresses that one look probes.
	maxLeads = 8
	// repeatSplitEvery is how often the log repeats that there are two clusters.
	repeatSplitEvery = time.Minute
)

// origin is the value of keyOrigin, in JSON.
type origin struct {
	// Time and Address are those of the node's first start. They are zero if they are unknown.
	Time    time.Time `json:"time,omitzero"`
	Address string    `json:"address,omitempty"`
	// Join is the join list with which the node last served, and JoinSince is when it got that list, or zero if unknown.
	Join      []string  `json:"join,omitempty"`
	JoinSince time.Time `json:"join_since,omitzero"`
	// StoppedBy is a node of the cluster for which this node has stopped. The next start looks there again.
	StoppedBy string `json:"claimed_by,omitempty"`
	// Expected says that the cluster of StoppedBy has a member at this node's address.
	Expected bool `json:"expected,omitempty"`
}

// lead is an address at which another cluster may answer.
type lead struct {
	at   string
	link link
}

// splitGuard looks for other clusters. Its start and its job run one after the other.
type splitGuard struct {
	n       *instance
	callers chan string
	wake    chan struct{}

	met     atomic.Pointer[meeting]  // the last sign of a second cluster that stops nothing
	invited atomic.Pointer[[]string] // see invitations

	origin   origin
	pause    time.Duration // between two looks
	looked   time.Time
	split    bool // the last look has found another cluster
	visited  time.Time
	reported time.Time
}

func newSplitGuard(n *instance) *splitGuard {
	return &splitGuard{n: n, callers: make(chan string, maxLeads), wake: make(chan struct{}, 1), pause: minLookPause}
}

// called takes the address of a node of another cluster that has dialed this one. It does not block.
func (g *splitGuard) called(caller string) {
	select {
	case g.callers <- caller:
		background.Signal(g.wake)
	default: // it calls again
	}
}

// memberDown takes the news that a member is down. It does not block.
func (g *splitGuard) memberDown() {
	if !hasUserData(g.n.log.State()) {
		background.Signal(g.wake)
	}
}

// invitations returns the addresses in a new join list at which no member is.
func (g *splitGuard) invitations() []string {
	if list := g.invited.Load(); list != nil {
		return *list
	}
	return nil
}

func (g *splitGuard) save(o origin) error {
	raw, err := json.Marshal(o)
	if err != nil {
		return err
	}
	g.origin = o
	return g.n.engine.PutSystem(storeapi.Pair{Key: keyOrigin, Value: raw})
}

// checkStart returns a startOver, or the reason why the node must not serve. REQUIRES: the transport has the cluster id.
func (g *splitGuard) checkStart(ctx context.Context, restarted bool) error {
	if err := g.checkOrigin(ctx, restarted); err != nil {
		return err
	}
	return g.awaitFormerPeers(ctx)
}

// checkOrigin judges the clusters that the node knows of, and updates its origin.
func (g *splitGuard) checkOrigin(ctx context.Context, restarted bool) error {
	n, join, now := g.n, g.n.Config.Join, g.n.Host.Wall()
	if !restarted {
		return g.save(origin{Time: now, Address: n.Endpoints().Peer, Join: join, JoinSince: now})
	}
	raw, err := n.engine.GetSystem(keyOrigin)
	if err != nil {
		return err
	}
	if raw == nil { // An older release recorded no join list, so the node may have had this one for years.
		err = g.save(origin{Join: join})
	} else {
		err = json.Unmarshal(raw, &g.origin)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", keyOrigin, err)
	}
	o := g.origin
	if alwaysAlone(n.log.State()) || o.StoppedBy != "" {
		if err := g.lookAtStart(ctx); err != nil {
			return err
		}
	}
	if o.StoppedBy != "" { // The other cluster may only be down. If it returns soon, it stops this node again.
		return g.save(origin{Time: now, Address: o.Address, Join: join, JoinSince: now})
	}
	if !slices.Equal(o.Join, join) {
		return g.save(origin{Time: o.Time, Address: o.Address, Join: join, JoinSince: now})
	}
	return nil
}

// lookAtStart judges the clusters that answer before the node serves.
func (g *splitGuard) lookAtStart(ctx context.Context) error {
	leads := g.seedLeads(ctx)
	if at := g.origin.StoppedBy; at != "" && !slices.Contains(leads, lead{at, byJoinList}) {
		leads = append(leads, lead{at, unlisted})
	}
	foreign, silent := g.probe(leads)
	if len(foreign) == 0 && g.origin.Expected && g.mayHaveLostDisk() {
		return g.lostDiskError()
	}
	if len(foreign) == 0 && silent != nil && alwaysAlone(g.n.log.State()) {
		g.n.logger.Warn("this node is a cluster of its own, and cannot reach all nodes that it knows of; it keeps "+
			"checking whether they belong to another cluster", "why", silent)
	}
	for _, l := range foreign {
		if err := g.judge(ctx, l, true); err != nil {
			return err
		}
	}
	return nil
}

// run watches until ctx ends, or the node has to stop.
func (g *splitGuard) run(ctx context.Context) {
	background.Loop(ctx, background.Job{Name: "other_clusters", Control: true, AtStart: true, Wake: g.wake, Step: g.step})
}

func (g *splitGuard) step(ctx context.Context, run *background.Run) error {
	members := g.memberLeads()
	pause := func() time.Duration {
		if alwaysAlone(g.n.log.State()) || len(members) > 0 || g.split {
			return min(g.pause, shortLookPause)
		}
		return g.pause
	}
	var foreign []lead
	if time.Since(g.looked) >= pause() {
		seeds := g.seedLeads(ctx)
		g.invite(seeds)
		foreign, _ = g.probe(slices.Concat(seeds, members[:min(len(members), maxLeads)]))
		if g.split && len(foreign) == 0 {
			g.met.Store(nil)
		}
		g.split = len(foreign) > 0
		g.looked, g.pause = time.Now(), min(2*pause(), maxLookPause)
	}
	for _, l := range append(foreign, g.callerLeads(ctx)...) {
		if stop := g.judge(ctx, l, false); stop != nil && ctx.Err() == nil {
			g.n.fatal(g.recordStop(l, stop))
			run.Finish()
			return nil
		}
	}
	if len(g.n.Config.Join)+len(members) > 0 {
		run.After(pause() - time.Since(g.looked))
	}
	if problem := g.problem(); g.split && problem != "" {
		return errors.New(problem)
	}
	return nil
}

// recordStop stores for which cluster the node stops, and returns the reason.
func (g *splitGuard) recordStop(l lead, why error) error {
	o := g.origin
	o.StoppedBy, o.Expected = l.at, errors.Is(why, errExpected)
	return errors.Join(why, g.save(o))
}

// hasFixedPort is false if the system has picked the storage port. Another cluster at such an address is a coincidence.
func (g *splitGuard) hasFixedPort() bool { return g.n.directory.Settings().StoragePort != 0 }

// seedLeads returns the addresses in the join list at which no member is, or at which a member may have given way.
func (g *splitGuard) seedLeads(ctx context.Context) (leads []lead) {
	n, members := g.n, map[string]bool{}
	for _, m := range n.cluster.View().Ring.Nodes() {
		members[n.cluster.book.Of(m).Peer] = true
	}
	for _, l := range g.memberLeads() {
		delete(members, l.at)
	}
	for _, at := range n.seeds(ctx).Addresses {
		if !members[at] && at != n.Endpoints().Peer {
			leads = append(leads, lead{at, byJoinList})
		}
	}
	return leads
}

// memberLeads returns the addresses of the members that are down, if the cluster has no data. They may have given way.
func (g *splitGuard) memberLeads() (leads []lead) {
	c := g.n.cluster
	if hasUserData(g.n.log.State()) || !g.hasFixedPort() {
		return nil
	}
	for _, m := range c.View().Ring.Nodes() {
		if !c.Alive(m.ID) {
			leads = append(leads, lead{c.book.Of(m).Peer, unlisted})
		}
	}
	return leads
}

// callerLeads returns the nodes that have called. They don't concern a cluster of several nodes with data.
func (g *splitGuard) callerLeads(ctx context.Context) (leads []lead) {
	if len(g.callers) == 0 || clock.Sleep(ctx, visitPause-time.Since(g.visited)) != nil {
		return nil
	}
	g.visited = time.Now()
	for range len(g.callers) {
		if l := (lead{<-g.callers, unlisted}); !slices.Contains(leads, l) {
			leads = append(leads, l)
		}
	}
	if st := g.n.log.State(); !g.hasFixedPort() || hasUserData(st) && !alwaysAlone(st) {
		return nil
	}
	return leads
}

// invite lets the clusters of some seed nodes know that a new join list names them.
func (g *splitGuard) invite(seeds []lead) {
	var invited []string
	if g.n.Host.Wall().Sub(g.origin.JoinSince) < newFor {
		for _, l := range seeds {
			invited = append(invited, l.at)
		}
	}
	g.invited.Store(&invited)
}

// probe returns the leads at which another cluster answers, and why others don't answer.
func (g *splitGuard) probe(leads []lead) (foreign []lead, silent error) {
	errs := make([]error, len(leads))
	var all sync.WaitGroup
	for i, l := range leads {
		g.n.transport.Retry(rpc.Peer{Addr: l.at}) // or the transport would repeat its last error
		all.Go(func() { errs[i] = ping(g.n.transport, l.at) })
	}
	all.Wait()
	for i, err := range errs {
		if errors.Is(err, rpc.ErrWrongPeer) {
			foreign = append(foreign, leads[i])
		} else if err != nil {
			silent = fmt.Errorf("%s: %w", leads[i].at, err)
		}
	}
	return foreign, silent
}

// judge looks at the other cluster of a lead. It returns a startOver, a refusal, or nil if the node keeps serving.
func (g *splitGuard) judge(ctx context.Context, l lead, starting bool) error {
	n, st := g.n, g.n.log.State()
	if hasUserData(st) && !alwaysAlone(st) { // nothing stops it, so no visit is needed
		g.meet(sharesNoData(l.at))
		return nil
	}
	e, err := g.visit(ctx, l)
	if err != nil {
		if ctx.Err() == nil {
			g.report(fmt.Errorf("%s belongs to another cluster, which this node cannot query: %w", l.at, err))
		}
		return nil
	}
	st = n.log.State()
	reaction := e.react(st)
	if n.log.Gate.UpgradeHeld() && e.joinAge > 0 { // As a member of that cluster, the node might not be able to go back.
		reaction = keepServing
	}
	switch {
	case e.State.ClusterID == st.ClusterID: // it has just joined
	case reaction == giveWay:
		return n.giveWay(ctx, e, starting)
	case reaction == refuseJoin:
		return g.joinError(l.at)
	case reaction == refuseAddress:
		return refusal{fmt.Errorf("%w: this node has bootstrapped a cluster of its own, but the cluster of %s %w. %s",
			ErrOtherCluster, l.at, errExpected, g.lostDiskAdvice(e))}
	case !e.Missing.IsZero() && hasUserData(e.State):
		g.meet(fmt.Errorf("%s belongs to another cluster, which expects a member at this node's address. %s. %s",
			l.at, prospect(st), g.lostDiskAdvice(e)))
	case l.link == byJoinList && !hasUserData(e.State):
		g.meet(fmt.Errorf("the seed node %s in join belongs to another cluster, which has no data. If that cluster does "+
			"not give way within a minute, start its nodes with empty data directories and --join %s, or correct this "+
			"node's join", l.at, n.Endpoints().Peer))
	case l.link == byJoinList:
		g.meet(sharesNoData(l.at))
	}
	return nil
}

// visit looks at another cluster. That requires a second transport, because members refuse those of other clusters.
func (g *splitGuard) visit(ctx context.Context, l lead) (encounter, error) {
	n, o, e := g.n, g.origin, encounter{at: l.at, link: l.link}
	t, err := n.Host.Transport(net.JoinHostPort(n.Config.Listen, "0"), rpc.Options{
		Identity: rpc.Identity{HostID: n.Host.NewID()}, Logger: n.logger, Cork: &n.cork, Dial: n.security.PeerDialer(),
	})
	if err != nil {
		return e, err
	}
	e.OtherCluster, err = metalog.Visit(ctx, t, l.at, n.Endpoints().Peer)
	if n.Config.ReuseAddress || !g.hasFixedPort() {
		e.Missing = vnodes.HostID{}
	}
	if o.StoppedBy == "" { // A node does not age while it is stopped.
		e.joinAge, e.addressAge = n.Host.Wall().Sub(o.JoinSince), n.Host.Wall().Sub(o.Time)
	}
	if !slices.Equal(o.Join, n.Config.Join) || n.Config.Replace != "" && alwaysAlone(n.log.State()) {
		e.joinAge = 0
	}
	if o.Address != n.Endpoints().Peer {
		e.addressAge = newFor
	}
	return e, errors.Join(err, t.Close())
}

// meeting is a sign of a second cluster.
type meeting struct {
	problem string
	at      time.Time
}

// meet is report for a problem that nodedb doctor shows too.
func (g *splitGuard) meet(problem error) {
	g.met.Store(&meeting{problem.Error(), time.Now()})
	g.report(problem)
}

// problem describes a second cluster that the node has met lately, or returns "".
func (g *splitGuard) problem() string {
	if m := g.met.Load(); m != nil && time.Since(m.at) < repeatSplitEvery {
		return m.problem
	}
	return ""
}

// report logs a problem that does not stop the node.
func (g *splitGuard) report(problem error) {
	if time.Since(g.reported) >= repeatSplitEvery {
		g.reported = time.Now()
		g.n.logger.Error("this node has met another cluster", "why", problem)
	}
}

// prospect says what becomes of a node that goes on serving, although a cluster with data expects a member at its address.
func prospect(own *metalog.State) string {
	if hasUserData(own) {
		return "This node keeps serving its own data"
	}
	return "This node's cluster has no data, and gives way if join names a node of the other"
}

func sharesNoData(seed string) error {
	return fmt.Errorf("the seed node %s in join belongs to another cluster, and the two share no data: correct join, or "+
		"back up one cluster and start its nodes with empty data directories. If they started together through one name, "+
		"also set bootstrap_expect to their number", seed)
}

func (g *splitGuard) joinError(seed string) error {
	wish := "join"
	if g.n.Config.Replace != "" {
		wish = "replace a member of"
	}
	return refusal{fmt.Errorf("%w: %s holds a cluster of its own with keyspaces or roles, so this node cannot %s the cluster "+
		"at %s, which has keyspaces or roles too. To keep this node's data, start it without join; other nodes can then join "+
		"it with empty data directories, or you can copy the data with nodedb backup. To join without that data, move the "+
		"directory aside, and start the node again", ErrOtherCluster, g.n.Config.Data, wish, seed)}
}

func (g *splitGuard) lostDiskAdvice(e encounter) string {
	first := ""
	if st := g.n.log.State(); hasUserData(st) {
		first = fmt.Sprintf("move %s aside, which has what clients wrote here since, and ", g.n.Config.Data)
	} else if !alwaysAlone(st) {
		first = fmt.Sprintf("move %s aside, and ", g.n.Config.Data)
	}
	steps := "start it with --join " + e.at + " --replace " + e.Missing.String()
	if needsRecovery(e.OtherCluster) {
		steps = "run nodedb recover on the other node, and then start this one with --join " + e.at
	}
	return fmt.Sprintf("If this node has lost its disk, %s%s and its other settings. If it reuses the address on purpose, "+
		"or to back up its data, set reuse_address to true", first, steps)
}

// needsRecovery reports whether a cluster has no majority without its missing member. A second node becomes a voter
// only some time after it has joined.
func needsRecovery(other metalog.OtherCluster) bool {
	return len(other.State.Voters) <= 2 && !other.Quorate
}

// refusal is an error that a restart with the same settings repeats, so that a supervisor need not try one.
type refusal struct{ error }

func (r refusal) Unwrap() []error { return []error{r.error, config.ErrConfig} }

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
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file keeps two clusters from passing for one. Only a node that has always been alone ever gives way, and it
// deletes nothing. "Two clusters" in gossip/metalog/DESIGN.md has the rules and their reasons.

const (
	// establishedAfter is the age from which no other cluster can stop a single node with data.
	establishedAfter = 24 * time.Hour
	// calledWithin is how soon running nodes call a member that is back.
	calledWithin = 15 * time.Second
	// seedPatience is how long a start waits for a seed node without data to give up its own cluster.
	seedPatience = 3 * time.Second
	// The pause between two looks at the join list doubles from minSeedPause.
	minSeedPause      = time.Second
	maxSeedPauseAlone = 5 * time.Second
	maxSeedPause      = time.Hour
	// visitPause is the least time between two visits of a caller's cluster. maxCallers bounds the callers that wait.
	visitPause = 2 * time.Second
	maxCallers = 8
	// repeatSplitEvery is how often the log repeats that there are two clusters.
	repeatSplitEvery = time.Minute
)

// origin is the value of keyOrigin, in JSON. Only a node that is alone writes it.
type origin struct {
	// Time and Address are those of the bootstrap. They are zero if a release before 0.8.0 made it.
	Time    time.Time `json:"time,omitzero"`
	Address string    `json:"address,omitempty"`
	// Join is the join list with which the node last served, and JoinSince is when it got that list, or zero if unknown.
	Join      []string  `json:"join,omitempty"`
	JoinSince time.Time `json:"join_since,omitzero"`
	// ClaimedBy is a node of the cluster whose member this node was before it lost its disk, and Member is that member.
	ClaimedBy string `json:"claimed_by,omitempty"`
	Member    string `json:"member,omitempty"`
	// Pair says that this cluster has at most two voters, and so no majority for a replacement.
	Pair bool `json:"pair,omitempty"`
}

// splitGuard looks for other clusters in the join list, and among the nodes that call. Except for called and problem, its methods
// run one after the other.
type splitGuard struct {
	n       *instance
	callers chan string
	wake    chan struct{}

	met atomic.Pointer[meeting] // the last sign of a second cluster that stops nothing

	asked    bool // the join list is new with this start
	origin   origin
	pause    time.Duration
	visited  time.Time
	reported time.Time
}

func newSplitGuard(n *instance) *splitGuard {
	return &splitGuard{n: n, callers: make(chan string, maxCallers), wake: make(chan struct{}, 1), pause: minSeedPause}
}

// called takes the address of a node of another cluster that has dialed this one. It does not block.
func (g *splitGuard) called(caller string) {
	select {
	case g.callers <- caller:
		background.Signal(g.wake)
	default: // it calls again
	}
}

func (g *splitGuard) save(o origin) error {
	raw, err := json.Marshal(o)
	if err != nil {
		return err
	}
	g.origin = o
	return g.n.engine.PutSystem(storeapi.Pair{Key: keyOrigin, Value: raw})
}

// checkStart returns errStartOver, or the reason why the node must not serve. REQUIRES: the transport has the cluster id.
func (g *splitGuard) checkStart(ctx context.Context, restarted bool) error {
	n, c, st := g.n, g.n.Config, g.n.log.State()
	if !restarted && alwaysAlone(st) {
		return g.save(origin{Time: n.Host.Wall(), Address: n.Endpoints().Peer, Join: c.Join, JoinSince: n.Host.Wall()})
	}
	raw, err := n.engine.GetSystem(keyOrigin)
	if err == nil && raw != nil {
		err = json.Unmarshal(raw, &g.origin)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", keyOrigin, err)
	}
	if raw == nil && alwaysAlone(st) { // Release 0.7.0 recorded no join list, so the node may have had this one for years.
		if err := g.save(origin{Join: c.Join}); err != nil {
			return err
		}
	}
	o := g.origin
	if o.ClaimedBy != "" && !c.ReuseAddress {
		if n.mayStartOver(ctx) {
			return errStartOver
		}
		return g.claimedError()
	}
	checked := alwaysAlone(st) || len(st.Members) == 1 && c.Replace != "" // a member ignores replace
	changed := checked && !slices.Equal(o.Join, c.Join)
	g.asked = changed || c.Replace != ""
	if checked {
		if err := g.checkSeedsAtStart(ctx); err != nil {
			return err
		}
	}
	if changed || o.ClaimedBy != "" {
		return g.save(origin{Time: o.Time, Address: o.Address, Join: c.Join, JoinSince: n.Host.Wall()})
	}
	return nil
}

// checkSeedsAtStart is judgeSeeds for a node that does not serve yet.
func (g *splitGuard) checkSeedsAtStart(ctx context.Context) error {
	for began := time.Now(); ; {
		foreign, silent := g.probeSeeds(ctx)
		if len(foreign) == 0 && silent != nil {
			g.n.logger.Warn("this node is a cluster of its own, and cannot reach all seed nodes in join; it keeps checking "+
				"whether they belong to another cluster", "why", silent)
		}
		if err := g.judgeSeeds(ctx, foreign); err != nil || len(foreign) == 0 || !g.asked {
			return err
		}
		if time.Since(began) >= seedPatience {
			return g.joinError(foreign[0])
		}
		if err := clock.Sleep(ctx, minSeedPause); err != nil {
			return err
		}
	}
}

// probeSeeds returns the addresses in the join list at which another cluster answers, and why others don't answer.
func (g *splitGuard) probeSeeds(ctx context.Context) (foreign []string, silent error) {
	n, members := g.n, map[string]bool{g.n.Endpoints().Peer: true}
	for _, m := range n.cluster.View().Ring.Nodes() {
		members[n.cluster.book.Of(m).Peer] = true
	}
	seeds := slices.DeleteFunc(n.seeds(ctx).Addresses, func(at string) bool { return members[at] })
	errs := make([]error, len(seeds))
	var all sync.WaitGroup
	for i, at := range seeds {
		n.transport.Retry(rpc.Peer{Addr: at}) // or the transport would repeat its last error
		all.Go(func() { errs[i] = ping(n.transport, at) })
	}
	all.Wait()
	for i, err := range errs {
		if errors.Is(err, rpc.ErrWrongPeer) {
			foreign = append(foreign, seeds[i])
		} else if err != nil {
			silent = fmt.Errorf("%s: %w", seeds[i], err)
		}
	}
	return foreign, silent
}

// judgeSeeds returns an error if the node has to give way to the cluster of some seed nodes.
func (g *splitGuard) judgeSeeds(ctx context.Context, foreign []string) error {
	for _, at := range foreign {
		switch st := g.n.log.State(); {
		case !alwaysAlone(st):
			return nil
		case !g.asked && g.n.log.Gate.UpgradeHeld(): // As a member of that cluster, the node might not be able to go back.
			return nil
		case !hasUserData(st.Catalog):
			return errStartOver
		case g.isEstablished():
			return nil
		}
		other, err := g.visit(ctx, at)
		if err == nil && other.Quorate && (g.asked || !other.Empty) && alwaysAlone(g.n.log.State()) {
			return g.joinError(at)
		}
	}
	return nil
}

// isEstablished reports whether the node has had its join list for so long that other nodes must be the mistake.
func (g *splitGuard) isEstablished() bool {
	return slices.Equal(g.origin.Join, g.n.Config.Join) && g.n.Host.Wall().Sub(g.origin.JoinSince) >= establishedAfter
}

// run watches until ctx ends, or the node has to stop.
func (g *splitGuard) run(ctx context.Context) {
	var probed time.Time
	var split error
	step := func(ctx context.Context, run *background.Run) (stop error) {
		if alone := alwaysAlone(g.n.log.State()); alone || time.Since(probed) >= g.pause {
			foreign, _ := g.probeSeeds(ctx)
			probed, g.pause, split = time.Now(), min(2*g.pause, maxSeedPause), nil
			if alone || len(foreign) > 0 {
				g.pause = min(g.pause, maxSeedPauseAlone)
			}
			if stop = g.judgeSeeds(ctx, foreign); stop == nil && len(foreign) > 0 {
				split = g.meet(fmt.Errorf("the seed node %s in join belongs to another cluster, and the two share no data: "+
					"correct join, or back up one cluster and start its nodes with empty data directories. If they started "+
					"together through one name, also set bootstrap_expect to their number", foreign[0]))
			}
		}
		if stop == nil {
			stop = g.judgeCallers(ctx)
		}
		if stop != nil && ctx.Err() == nil {
			g.n.fatal(stop)
			run.Finish()
		} else if len(g.n.Config.Join) > 0 {
			run.After(g.pause - time.Since(probed))
		}
		return split
	}
	background.Loop(ctx, background.Job{Name: "other_clusters", Control: true, AtStart: true, Wake: g.wake, Step: step})
}

// judgeCallers returns an error if the nodes that have called show that this one has lost its disk.
func (g *splitGuard) judgeCallers(ctx context.Context) error {
	if len(g.callers) == 0 || clock.Sleep(ctx, visitPause-time.Since(g.visited)) != nil {
		return nil
	}
	g.visited = time.Now()
	n, callers := g.n, map[string]bool{}
	for range len(g.callers) {
		callers[<-g.callers] = true
	}
	// A port that the system has picked is not the one that a former node was configured with.
	if n.Config.ReuseAddress || n.directory.Settings().StoragePort == 0 || !alwaysAlone(n.log.State()) {
		return nil
	}
	for caller := range callers {
		other, err := g.visit(ctx, caller)
		if err != nil || other.Missing.IsZero() { // only its join list names this node
			continue
		}
		o, st := g.origin, n.log.State()
		o.ClaimedBy, o.Member, o.Pair = caller, other.Missing.String(), needsRecovery(other)
		if other.Name == st.Name && alwaysAlone(st) &&
			(!hasUserData(st.Catalog) || o.Address == n.Endpoints().Peer && lostItsDisk(n.Host.Wall().Sub(o.Time), other)) {
			err := g.save(o)
			return errors.Join(g.claimedError(), err)
		}
		_ = g.meet(fmt.Errorf("%s belongs to another cluster, which expects a member at this node's address. This node "+
			"keeps serving its own data. %s", caller, g.lostDiskAdvice(o)))
	}
	return nil
}

// needsRecovery reports whether a cluster has no majority without its missing member. A second node becomes a voter
// only some time after it has joined.
func needsRecovery(other metalog.OtherCluster) bool { return other.Voters <= 2 && !other.Quorate }

// lostItsDisk judges a node with data, which bootstrapped some time ago at the address of another cluster's member.
func lostItsDisk(age time.Duration, other metalog.OtherCluster) bool {
	ranAtBootstrap := other.Uptime > age || other.Uptime == 0 && age < calledWithin
	return age < establishedAfter && (other.Quorate || ranAtBootstrap)
}

// visit looks at another cluster. That requires a second transport, because members refuse those of other clusters.
func (g *splitGuard) visit(ctx context.Context, at string) (metalog.OtherCluster, error) {
	n := g.n
	t, err := n.Host.Transport(net.JoinHostPort(n.Config.Listen, "0"), rpc.Options{
		Identity: rpc.Identity{HostID: n.Host.NewID()}, Logger: n.logger, Cork: &n.cork, Dial: n.security.PeerDialer(),
	})
	if err != nil {
		return metalog.OtherCluster{}, err
	}
	other, err := metalog.Visit(ctx, t, at, n.Endpoints().Peer)
	if err != nil && ctx.Err() == nil {
		_ = g.report(fmt.Errorf("%s belongs to another cluster, which this node cannot query: %w", at, err))
	}
	return other, errors.Join(err, t.Close())
}

// meeting is a sign of a second cluster.
type meeting struct {
	problem string
	at      time.Time
}

// meet is report for a problem that nodedb doctor shows too.
func (g *splitGuard) meet(problem error) error {
	g.met.Store(&meeting{problem.Error(), time.Now()})
	return g.report(problem)
}

// problem describes a second cluster that the node has met lately, or returns "".
func (g *splitGuard) problem() string {
	if m := g.met.Load(); m != nil && time.Since(m.at) < repeatSplitEvery {
		return m.problem
	}
	return ""
}

// report logs a problem that does not stop the node, and returns it.
func (g *splitGuard) report(problem error) error {
	if time.Since(g.reported) >= repeatSplitEvery {
		g.reported = time.Now()
		g.n.logger.Error("this node has met another cluster", "why", problem)
	}
	return problem
}

func (g *splitGuard) joinError(seed string) error {
	wish := "join"
	if g.n.Config.Replace != "" {
		wish = "replace a member of"
	}
	return refusal{fmt.Errorf("%w: %s holds a cluster of its own with keyspaces or roles, so this node cannot %s the cluster "+
		"at %s. To keep that data, start this node without join; other nodes can then join it with empty data directories, or "+
		"you can copy it with nodedb backup. To join without that data, move the directory aside, and start the node again",
		ErrOtherCluster, g.n.Config.Data, wish, seed)}
}

func (g *splitGuard) claimedError() error {
	return refusal{fmt.Errorf("%w: this node has bootstrapped a cluster of its own, but the cluster of %s expects a member "+
		"at its address. %s", ErrOtherCluster, g.origin.ClaimedBy, g.lostDiskAdvice(g.origin))}
}

func (g *splitGuard) lostDiskAdvice(o origin) string {
	first := ""
	if st := g.n.log.State(); hasUserData(st.Catalog) || !alwaysAlone(st) {
		first = fmt.Sprintf("move %s aside, which has what clients wrote here since, and ", g.n.Config.Data)
	}
	steps := "start it with --join " + o.ClaimedBy + " --replace " + o.Member
	if o.Pair {
		steps = "run nodedb recover on the other node, and then start this one with --join " + o.ClaimedBy
	}
	return fmt.Sprintf("If this node has lost its disk, %s%s and its other settings. If it reuses the address on purpose, "+
		"or to back up its data, set reuse_address to true", first, steps)
}

// refusal is an error that a restart with the same settings repeats, so that a supervisor need not try one.
type refusal struct{ error }

func (r refusal) Unwrap() []error { return []error{r.error, config.ErrConfig} }

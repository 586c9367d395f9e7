package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
)

const (
	// probeInterval is the pause between probes of the other datacenters, and also their timeout.
	probeInterval = 2 * time.Second
	// outageDelay is how long no node of a datacenter must have answered. A shorter outage causes no failover.
	outageDelay = 10 * time.Second
	// attemptTimeout bounds one attempt to fail over.
	attemptTimeout = 20 * time.Second
)

// Watcher is auto_failover. Each node probes the other datacenters itself: gossip considers a node up while anybody
// reaches it, and a tie-breaker may reach both sides of a cut. A datacenter is withdrawn only if all of these hold:
//
//  1. No healthy node of it has answered for outageDelay. More than half of this datacenter's nodes say so, and none
//     that answers disagrees.
//  2. A majority of the metadata voters is reachable, and no acknowledged write can be lost.
//  3. This node's datacenter is active in the state that the entry follows. So of two datacenters that try to withdraw
//     each other, exactly one succeeds.
type Watcher struct {
	*Manager
	Transport rpc.Transport
	Peers     *peers.Client
	Enabled   func() bool

	silent atomic.Pointer[[]string]

	// These belong to the goroutine of Run.
	contacts map[string]contact // by datacenter
	refusal  string             // the last one that was logged
}

// contact is the last answer from a datacenter.
type contact struct {
	at   time.Time
	from vnodes.HostID
}

// Silent returns the datacenters that this node has not reached for outageDelay.
func (w *Watcher) Silent() []string {
	if names := w.silent.Load(); names != nil {
		return *names
	}
	return nil
}

// Run watches until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	background.Loop(ctx, background.Job{Name: "auto_failover", Control: true, Pause: probeInterval, Step: w.step})
}

func (w *Watcher) step(ctx context.Context, run *background.Run) error {
	st := w.Log.State()
	self, member := st.Member(w.Self)
	if !w.Enabled() || !member || !hasTokens(self) || st.Ring.Status(self.DC) != vnodes.Active {
		w.contacts = nil
		w.silent.Store(nil)
		run.Skip()
		run.Drained()
		return nil
	}
	silent := w.probe(st, self.DC)
	if w.silent.Store(&silent); len(silent) == 0 {
		w.refusal = ""
		run.Drained()
		run.Skip()
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	err := w.failOver(ctx, self.DC, silent)
	if err != nil && err.Error() != w.refusal {
		w.refusal = err.Error()
		w.Logger.Warn("a datacenter is unreachable, and there is no automatic failover yet", "datacenters", silent, "why", err)
	}
	return err
}

// probe pings the other active datacenters that store data, and returns those that have been silent for outageDelay.
// While a datacenter answers, only one of its nodes is asked.
func (w *Watcher) probe(st *metalog.State, own string) (silent []string) {
	names := datacenters(st, func(m *metalog.Member) bool {
		return m.DC != own && m.OnOldRing() && st.Ring.Status(m.DC) == vnodes.Active
	})
	answered := make([]vnodes.HostID, len(names))
	var all sync.WaitGroup
	for i, dc := range names {
		only := w.contacts[dc].from
		if !only.IsZero() {
			only = cmp.Or(w.counterpart(st.Ring, own, dc), only)
		}
		all.Go(func() { answered[i] = w.ping(st, dc, only) })
	}
	all.Wait()
	contacts := map[string]contact{}
	for i, dc := range names {
		c, known := w.contacts[dc]
		if c.from = answered[i]; !known || !c.from.IsZero() {
			c.at = time.Now()
		}
		if contacts[dc] = c; time.Since(c.at) >= outageDelay {
			silent = append(silent, dc)
		}
	}
	w.contacts = contacts
	return silent
}

// counterpart returns the reachable node of a datacenter that has this node's position, or the zero id. If all nodes
// probed the one that answers first, its load would grow with the cluster.
func (w *Watcher) counterpart(ring *vnodes.Ring, own, dc string) vnodes.HostID {
	var local, remote []vnodes.HostID
	for _, n := range ring.Nodes() {
		if n.DC == own {
			local = append(local, n.ID)
		} else if n.DC == dc && w.Cluster.Alive(n.ID) && !w.Cluster.Unhealthy(n.ID) && !w.Transport.Broken(n.ID) {
			remote = append(remote, n.ID)
		}
	}
	if len(remote) == 0 {
		return vnodes.HostID{}
	}
	return remote[max(0, slices.Index(local, w.Self))%len(remote)]
}

// ping returns a healthy node of a datacenter that answers, or the zero id. Unless only is zero, it asks only that node.
func (w *Watcher) ping(st *metalog.State, dc string, only vnodes.HostID) (answered vnodes.HostID) {
	answers, asked := make(chan vnodes.HostID, len(st.Members)), 0
	for i := range st.Members {
		n := &st.Members[i].Node
		if n.DC != dc || !only.IsZero() && n.ID != only || w.Cluster.Unhealthy(n.ID) {
			continue
		}
		asked++
		w.Transport.Send(&rpc.Call{To: w.Cluster.Peer(n), Verb: rpc.VerbPing, Timeout: probeInterval, Done: func(_ []byte, err error) {
			if err != nil {
				answers <- vnodes.HostID{}
				return
			}
			answers <- n.ID
		}})
	}
	for ; asked > 0 && answered.IsZero(); asked-- {
		answered = <-answers
	}
	return answered
}

func (w *Watcher) failOver(ctx context.Context, own string, silent []string) error {
	first, err := w.confirm(own, silent)
	if err != nil && time.Since(w.contacts[silent[0]].at) < 2*outageDelay {
		return nil // the nodes probe at different moments
	}
	if err != nil || !first {
		return err
	}
	p, err := w.plan(ctx, silent)
	if err != nil {
		return err
	}
	switch {
	case slices.ContainsFunc(silent, p.survey.Reaches):
		return nil // it is back
	case !p.survey.Quorate:
		return errors.New("no majority of the metadata voters is reachable; run nodedb failover on the side that is to go on")
	case !p.describe().Guaranteed || len(p.promote) > 0:
		return errors.New("acknowledged writes could be lost; nodedb failover shows which")
	}
	err = w.withdraw(ctx, p, false, func(st *metalog.State) error {
		if status := st.Ring.Status(own); status != vnodes.Active {
			return invalid("this node's own datacenter %s is %s", own, status)
		}
		return nil
	})
	if err == nil {
		w.Logger.Warn("failed over automatically", "from", silent)
	}
	return err
}

// confirm asks the nodes of this datacenter whether they agree. Of those that do, only the first healthy one goes on.
func (w *Watcher) confirm(own string, silent []string) (first bool, err error) {
	nodes := slices.DeleteFunc(slices.Clone(w.Log.State().Ring.Nodes()), func(n *vnodes.Node) bool {
		return n.DC != own || len(n.Tokens) == 0 || n.State == vnodes.StateRemoving
	})
	reports := make([]*peers.Report, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Add(1)
		w.Peers.Ask(n, peers.Timeout, func(r peers.Report, err error) {
			if err == nil {
				reports[i] = &r
			}
			all.Done()
		})
	}
	all.Wait()
	agree, chosen := 0, false
	for i, r := range reports {
		if r == nil {
			continue
		}
		if slices.ContainsFunc(silent, func(dc string) bool { return !slices.Contains(r.SilentDatacenters, dc) }) {
			return false, fmt.Errorf("%s has reached %s recently, or runs without auto_failover",
				nodes[i].Address, strings.Join(silent, " or "))
		}
		agree++
		if !chosen && !w.Cluster.Unhealthy(nodes[i].ID) {
			chosen, first = true, nodes[i].ID == w.Self
		}
	}
	if 2*agree <= len(nodes) {
		return false, fmt.Errorf("only %d of the %d nodes of %s answer", agree, len(nodes), own)
	}
	return first, nil
}

// Package failover takes datacenters out of the quorums, on an operator's command or automatically, and lets them
// return. It only proposes the first step; package topology merges the replicas and settles the status. Start reading
// at Manager. The decisions are pure functions, in plan.go.
package failover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
)

// Manager plans failovers and begins them.
//
// A failover is up to three steps, each of which is atomic and is skipped if it is done already. So a failover that was
// interrupted can be run again, and several can run at once:
//
//  1. Without a majority of the metadata voters, the reachable members become the voters.
//  2. An entry withdraws each datacenter. The risk of loss is judged again at the state that the entry follows.
//  3. The voters move to the active datacenters.
type Manager struct {
	Self    vnodes.HostID
	Cluster peers.Cluster
	Log     *metalog.Log
	Logger  *slog.Logger
	// RecordLoss gives the change feeds a gap for the ranges whose replicas pass a test.
	RecordLoss func(ctx context.Context, st *metalog.State, mayLose func([]*vnodes.Node) bool) error
}

// Request is what an operator asks for.
type Request struct {
	// From names the datacenters to withdraw. If it is empty, those are the unreachable ones.
	From []string
	// Expect, unless it is empty, names the datacenters of the plan that the operator has confirmed.
	Expect     []string
	AcceptLoss bool
}

// errRisk refuses a failover that could lose acknowledged writes.
var errRisk = invalid("the reachable nodes can't guarantee that they have every acknowledged write and schema change: " +
	"review the plan with nodedb failover --dry-run, and pass --accept-data-loss to fail over anyway")

// errDone ends a proposal that has become unnecessary.
var errDone = errors.New("the datacenter has that status already")

// errStale ends a proposal that was made for another status.
var errStale = errors.New("the datacenter's status has changed")

func (m *Manager) plan(ctx context.Context, from []string) (*plan, error) {
	s, err := m.survey(ctx)
	if err != nil {
		return nil, err
	}
	return newPlan(s, from)
}

// survey treats a datacenter as unreachable if all its live nodes are unhealthy: they may answer, but cannot vote. They
// are asked all the same if the other voters may have missed an entry.
func (m *Manager) survey(ctx context.Context) (*metalog.MemberSurvey, error) {
	st := m.Log.State()
	serving := datacenters(st, func(n *metalog.Member) bool { return m.Cluster.Alive(n.ID) && !m.Cluster.Unhealthy(n.ID) })
	stalled := datacenters(st, func(n *metalog.Member) bool {
		return m.Cluster.Unhealthy(n.ID) && !slices.Contains(serving, n.DC)
	})
	if self, ok := st.Member(m.Self); ok && slices.Contains(stalled, self.DC) {
		return nil, invalid("the disks of datacenter %s hang or are very slow: run the command on a node of another datacenter", self.DC)
	}
	s, err := m.Log.SurveyWithout(ctx, stalled)
	if err == nil && !s.Complete && len(stalled) > 0 {
		return m.Log.Survey(ctx)
	}
	return s, err
}

// Plan says what a failover would do. It changes nothing.
func (m *Manager) Plan(ctx context.Context, from []string) (*api.Failover, error) {
	p, err := m.plan(ctx, from)
	if err != nil {
		return nil, err
	}
	return p.describe(), nil
}

// Run begins a failover, and returns its plan. When Run returns, the other datacenters accept writes.
func (m *Manager) Run(ctx context.Context, r Request) (*api.Failover, error) {
	p, err := m.plan(ctx, r.From)
	if err != nil {
		return nil, err
	}
	out := p.describe()
	switch {
	case len(r.Expect) > 0 && !slices.Equal(slices.Sorted(slices.Values(r.Expect)), p.from):
		return nil, invalid("the failover would now be from %s: review the plan again", strings.Join(p.from, ", "))
	case !out.Guaranteed && !r.AcceptLoss:
		return nil, errRisk
	}
	m.Logger.Warn("failing over", "from", p.from, "guaranteed", out.Guaranteed, "metadata_recovery", out.Metadata.Recovery)
	if !p.survey.Quorate {
		force := r.AcceptLoss && !p.survey.Complete
		if err := m.Log.RegainMajority(ctx, p.survey, force); errors.Is(err, metalog.ErrIncomplete) {
			return nil, errRisk
		} else if err != nil {
			return nil, err
		}
	}
	if !out.Guaranteed {
		st := m.Log.State()
		after := p.statuses(st)
		mayLose := func(old []*vnodes.Node) bool {
			return len(after.Among(old, vnodes.Active)) > 0 && p.mayLose(st, after, old)
		}
		if err := m.RecordLoss(ctx, st, mayLose); err != nil {
			return nil, err
		}
	}
	if err := m.withdraw(ctx, p, !out.Guaranteed || r.AcceptLoss && len(out.Down) > 0, nil); err != nil {
		return nil, err
	}
	out.Done = true
	return out, nil
}

// withdraw carries out steps 2 and 3. Unless it is nil, allowed must also accept the state that each entry follows.
func (m *Manager) withdraw(ctx context.Context, p *plan, acceptedLoss bool, allowed func(*metalog.State) error) error {
	for _, dc := range p.promote {
		activate := func(d vnodes.Datacenter) vnodes.Datacenter {
			return vnodes.Datacenter{Name: dc, AcceptedLoss: d.Status != vnodes.Active}
		}
		if err := m.change(ctx, dc, activate, nil); err != nil {
			return err
		}
	}
	condition := func(st *metalog.State) error {
		if !acceptedLoss && slices.ContainsFunc(p.keyspaces(st), atRisk) {
			return errRisk
		}
		if allowed != nil {
			return allowed(st)
		}
		return nil
	}
	for _, dc := range p.from {
		err := m.change(ctx, dc, func(d vnodes.Datacenter) vnodes.Datacenter {
			d.AcceptedLoss = d.AcceptedLoss || acceptedLoss && (d.Status == vnodes.Active || d.Status == vnodes.Withdrawing)
			d.Held = d.Held || allowed == nil && p.survey.Reaches(dc)
			return withdrawn(d)
		}, condition)
		if err != nil {
			return err
		}
	}
	if err := m.Log.AdjustVoters(ctx, p.survey.Health); err != nil {
		m.Logger.Warn("the failover has begun, but the metadata voters have not moved yet; the nodes keep trying", "why", err)
	}
	return nil
}

// change replaces a datacenter's record by what to makes of the newest one, unless that is the same.
func (m *Manager) change(
	ctx context.Context, dc string, to func(vnodes.Datacenter) vnodes.Datacenter, condition func(*metalog.State) error,
) error {
	for {
		was := m.Log.State().Datacenters.Get(dc)
		e := &metalog.Entry{Kind: metalog.EntryDatacenter, Datacenter: to(was)}
		_, _, err := m.Log.ProposeIf(ctx, e, func(st *metalog.State) error {
			switch {
			case st.Datacenters.Get(dc) != was:
				return errStale
			case e.Datacenter == was:
				return errDone
			case condition != nil:
				return condition(st)
			}
			return nil
		})
		switch {
		case err == nil || errors.Is(err, errDone):
			return nil
		case errors.Is(err, metalog.ErrInvalid):
			return err
		case !errors.Is(err, errStale):
			return fmt.Errorf("cannot change the status of datacenter %s: %w", dc, err)
		}
	}
}

// Failback lets datacenters return that wait for an operator's decision: the named one, or all. They return as soon as
// they are reachable. Failback returns the names of those that will.
func (m *Manager) Failback(ctx context.Context, name string) (*api.Failback, error) {
	if err := m.Log.CatchUp(ctx); err != nil {
		return nil, err
	}
	st := m.Log.State()
	if all := datacenters(st, func(*metalog.Member) bool { return true }); name != "" && !slices.Contains(all, name) {
		return nil, invalid("the cluster has no datacenter %q; it has %s", name, strings.Join(all, ", "))
	}
	out := &api.Failback{Datacenters: []string{}}
	for _, d := range st.Datacenters {
		if d.Status == vnodes.Active || name != "" && d.Name != name {
			continue
		}
		if slices.ContainsFunc(m.Log.Diverged(), func(n *vnodes.Node) bool { return n.DC == d.Name }) {
			return nil, invalid("datacenter %s can't return, because its metadata has diverged from this side's. %s",
				d.Name, api.SplitBrainAdvice)
		}
		if d.Status == vnodes.Withdrawing && d.AcceptedLoss {
			return nil, invalid("the failover from %s has not finished: try again when nodedb status shows it on standby", d.Name)
		}
		out.Datacenters = append(out.Datacenters, d.Name)
	}
	for _, dc := range out.Datacenters {
		m.Logger.Info("failing back", "datacenter", dc)
		release := func(d vnodes.Datacenter) vnodes.Datacenter {
			d.Held, d.AcceptedLoss = false, d.AcceptedLoss && d.Status == vnodes.Withdrawing
			return d
		}
		if err := m.change(ctx, dc, release, nil); err != nil {
			return nil, err
		}
	}
	return out, nil
}

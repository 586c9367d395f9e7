package topology

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
)

const (
	// fewMembers is the largest cluster in which every target asks the others whether they have finished.
	fewMembers = 8
	// If more than fewChanges members join or leave, streaming begins only when the ring has not changed for gatherFor.
	// Each further change would give some ranges other targets.
	fewChanges = 3
	gatherFor  = 2 * time.Second
)

// turnOf returns how long a member of a rank leaves a job to those before it. The time grows faster than the rank, so
// that few members take the job on even during a long change.
func turnOf(rank int) time.Duration {
	return time.Duration(max(rank, rank*rank/fewMembers)) * proposalStagger
}

// manyChange reports whether so many members join or leave that more are likely to follow.
func manyChange(st *metalog.State) bool {
	count := 0
	for _, n := range st.Ring.Nodes() {
		if joinsOrLeaves(n) || n.State == vnodes.StateWaiting {
			count++
		}
	}
	return count > fewChanges && !st.Datacenters.Merging()
}

// ringAnswers is what other members have answered under one ring. No member is asked again after a yes.
type ringAnswers struct {
	applied  map[vnodes.HostID]bool
	finished map[vnodes.HostID]bool
	askedAt  time.Time // when this node last asked who has finished, or else first saw the ring
	waiting  error     // the result of that
}

func newRingAnswers() ringAnswers {
	return ringAnswers{applied: map[vnodes.HostID]bool{}, finished: map[vnodes.HostID]bool{}, askedAt: time.Now()}
}

// finishChange proposes the entry that ends all changes of a ring, once every node has finished streaming. Members
// check the less often the higher their rank is. In a small cluster, the targets check at once.
func (tm *Manager) finishChange(ctx context.Context, st *metalog.State) error {
	due := time.Since(tm.answers.askedAt) >= turnOf(tm.rank(st))
	if !due && (len(st.Members) > fewMembers || !targets(st, tm.reachable)[tm.Self]) {
		return tm.answers.waiting
	}
	debts, err := newDebts(st)
	if err == nil || st.Datacenters.Merging() {
		err = tm.checkFinished(ctx, st, st.Ring.Nodes())
	}
	if tm.answers.waiting = err; err != nil {
		tm.answers.askedAt = time.Now()
		return err
	}
	if st.Datacenters.Merging() {
		return tm.settleStatus(ctx, st)
	}
	if err := tm.maintainVoters(ctx, st); err != nil {
		return err
	}
	if err := tm.recordLostChanges(ctx, st, isRemoving); err != nil {
		return err
	}
	entry := &metalog.Entry{Kind: metalog.EntrySettle, Absences: debts}
	return tm.proposeAt(ctx, st, entry, "topology change complete: ranges have moved")
}

// checkFinished returns an error that names the targets, and the joining and leaving members, that have not reported
// the ring as streamed. It considers only the given members.
func (tm *Manager) checkFinished(ctx context.Context, st *metalog.State, members []*vnodes.Node) error {
	isTarget, finished := targets(st, tm.reachable), tm.answers.finished
	var missing []*vnodes.Node
	for _, n := range members {
		if !finished[n.ID] && (isTarget[n.ID] || joinsOrLeaves(n) && !st.Datacenters.Merging()) {
			missing = append(missing, n)
		}
	}
	up := slices.DeleteFunc(slices.Clone(missing), func(n *vnodes.Node) bool { return !tm.Cluster.Alive(n.ID) })
	for id, r := range tm.reportsOf(ctx, up) {
		finished[id] = r.Taken == st.RingEpoch
	}
	missing = slices.DeleteFunc(missing, func(n *vnodes.Node) bool { return finished[n.ID] })
	if len(missing) > 0 {
		return fmt.Errorf("%w for %s", errWaiting, listAddresses(missing))
	}
	return nil
}

// reportsOf returns the reports of those of some members that answer.
func (tm *Manager) reportsOf(ctx context.Context, nodes []*vnodes.Node) map[vnodes.HostID]peers.Report {
	type answer struct {
		of     vnodes.HostID
		report peers.Report
		err    error
	}
	answers, reports := make(chan answer, len(nodes)), map[vnodes.HostID]peers.Report{}
	for _, n := range nodes {
		if n.ID == tm.Self {
			answers <- answer{of: n.ID, report: tm.Peers.Own()}
			continue
		}
		tm.Peers.Fetch(n, peers.Timeout, func(r peers.Report, err error) { answers <- answer{n.ID, r, err} })
	}
	for range nodes {
		select {
		case a := <-answers:
			if a.err == nil {
				reports[a.of] = a.report
			}
		case <-ctx.Done():
			return reports
		}
	}
	return reports
}

// sampleSize is how many members of each datacenter are asked for an estimate.
const sampleSize = 8

// sample returns some members of each datacenter that are up and hold data. Host ids are random, so the first will do.
// A node that has just started has received no gossip yet, so it takes any members if none seems to be up.
func (tm *Manager) sample(st *metalog.State) (nodes []*vnodes.Node) {
	holdsData := func(n *vnodes.Node) bool { return n.OnOldRing() && !isRemoving(n) }
	anyUp := slices.ContainsFunc(st.Ring.Nodes(), func(n *vnodes.Node) bool { return holdsData(n) && tm.Cluster.Alive(n.ID) })
	taken := map[string]int{}
	for _, n := range st.Ring.Nodes() {
		if taken[n.DC] < sampleSize && holdsData(n) && (!anyUp || tm.Cluster.Alive(n.ID)) {
			taken[n.DC]++
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// waitReason is why a job's last step did not finish. Only the job records it; anyone may read it.
type waitReason struct {
	text     atomic.Pointer[string]
	logged   string // the last reason that was logged, and when
	loggedAt time.Time
}

// record publishes a step's result, and logs a reason unless it was logged recently.
func (w *waitReason) record(ctx context.Context, logger *slog.Logger, err error) {
	if err == nil {
		w.text.Store(nil)
		return
	}
	w.text.Store(new(err.Error()))
	if ctx.Err() == nil && (w.logged != err.Error() || time.Since(w.loggedAt) >= sayAgain) {
		w.logged, w.loggedAt = err.Error(), time.Now()
		logger.Info("topology change in progress", "why", err)
	}
}

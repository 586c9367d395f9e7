package peers

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// clockSample is about how many members a periodic check of the clock queries. They take turns.
var clockSample = sizes.Vary("peers.clockSample", 6, 2)

// clockRequest is what the next check of the clock has to cover.
type clockRequest struct {
	all     bool
	members map[vnodes.HostID]bool
}

// CompareWith requests an immediate comparison with one member, which has just come up. It never blocks.
func (w *ClockWatcher) CompareWith(id vnodes.HostID) {
	w.clock.NoteContact()
	w.requested.Lock()
	defer w.requested.Unlock()
	if w.requested.members == nil {
		w.requested.members = map[vnodes.HostID]bool{}
	}
	w.requested.members[id] = true
	background.Signal(w.suspected)
}

func (w *ClockWatcher) takeRequest() clockRequest {
	w.requested.Lock()
	defer w.requested.Unlock()
	request := w.requested.clockRequest
	w.requested.clockRequest = clockRequest{}
	return request
}

// sampleAgrees reports whether a few members confirm a settled clock, so that no judgement is needed. It queries the
// named members, and for a periodic check also those whose turn it is. A sample never changes a verdict.
func (w *ClockWatcher) sampleAgrees(ctx context.Context, named map[vnodes.HostID]bool, periodic bool) bool {
	others := membersAfter(w.client.Cluster.View().Ring, w.client.Self)
	if len(others) <= clockSample || !w.clock.Settled() {
		return false
	}
	var inTurn map[vnodes.HostID]bool
	if periodic {
		inTurn = w.nextSample(others)
	}
	asked := slices.DeleteFunc(others, func(n *vnodes.Node) bool { return !named[n.ID] && !inTurn[n.ID] })
	_, answers := w.readClocks(ctx, asked)
	if periodic && len(answers) == 0 || slices.ContainsFunc(answers, w.clock.Contradicts) {
		return false
	}
	w.warnOfSkew(answers)
	return true
}

// nextSample returns the live members whose turn it is. Each datacenter has its share and at least one, because its
// clocks tend to be wrong together.
func (w *ClockWatcher) nextSample(others []*vnodes.Node) map[vnodes.HostID]bool {
	byDatacenter := map[string][]vnodes.HostID{}
	for _, n := range others {
		if w.client.Cluster.Alive(n.ID) {
			byDatacenter[n.DC] = append(byDatacenter[n.DC], n.ID)
		}
	}
	sample := map[vnodes.HostID]bool{}
	for _, live := range byDatacenter {
		share := (clockSample*len(live) + len(others) - 1) / len(others)
		for i := range share {
			sample[live[(w.turn*share+i)%len(live)]] = true
		}
	}
	w.turn++
	return sample
}

package txn

import (
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/forward"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// A partition's distance is the round-trip time to its farthest replica in another datacenter. Each wait of a round is
// a constant, which suits one datacenter, plus so many times the distance.
const (
	// timeoutTrips is added to a request's timeout: a lost round, the turns of other datacenters, and its own rounds.
	timeoutTrips = 16
	// turnTrips is added to a turn: its grant and its end, a round, and the finishing of an earlier round.
	turnTrips = 6
	// roundTrips is what an undisturbed round takes.
	roundTrips = 3
)

// minFar is the distance from which a round takes so long that it pays to share it with other nodes.
const minFar = 5 * time.Millisecond

// replicasOf returns the present replicas of a request's partition, without those on standby unless the round is local.
func (c *Coordinator) replicasOf(r *ConditionalRequest) []*vnodes.Node {
	place, _, ok := c.Cluster.View().PlacementOf(r.Table)
	if !ok {
		return nil
	}
	owners := place.Replicas(r.Spec.Token, r.Spec.Key)
	if r.Serial.Local() {
		return owners.Old
	}
	return owners.Datacenters().Counted(owners.Old)
}

// distanceOf returns the distance of a request's partition. At LOCAL_SERIAL it is 0.
func (c *Coordinator) distanceOf(r *ConditionalRequest) time.Duration {
	if r.Serial.Local() {
		return 0
	}
	return c.Links.Farthest(c.Cluster.View().Ring, c.replicasOf(r))
}

// farthest returns the greatest distance of some participants.
func farthest(parts []*participant) (distance time.Duration) {
	for _, p := range parts {
		distance = max(distance, p.distance)
	}
	return distance
}

// noteRival marks the partition as contended if another round has left a trace or waits for its turn.
// In one datacenter only the loser of a round does that. Across datacenters the winner has to learn it too, or it would
// preempt those who take turns.
func (p *proposer) noteRival() {
	if p.distance >= minFar {
		p.c.busy.note(p.name)
	}
}

// yield lets the round that has just won reach the replicas of all datacenters with its accept and its commit.
func (p *proposer) yield() bool { return p.distance < minFar || p.sleep(p.distance*3/2) }

// turnPatience returns how long a request waits for its turn before it goes on without: half of its time or, across
// datacenters, where that would ruin the rounds of others, all but the time for its own round.
func (p *proposer) turnPatience() time.Duration {
	deadline, _ := p.ctx.Deadline()
	left := time.Until(deadline)
	if p.distance < minFar {
		return left / 2
	}
	return max(left/2, left-(roundTrips+1)*p.distance)
}

// turnWeight returns the weight for which a replica grants a turn that is long enough.
func (p *proposer) turnWeight() int {
	return p.allowance.weight + int((turnTrips*p.distance).Round(message.GracePerWeight)/message.GracePerWeight)
}

// minForwarded is the size from which an accept or a commit is forwarded. A smaller one isn't worth a further hop.
var minForwarded = sizes.Vary("txn.minForwarded", 1<<10, 64)

// dispatch sends a call of a round, or adds it to a fanout if it takes a large proposal to another datacenter. A
// proposal then crosses the link once, for its accept and its commit together.
func (p *proposer) dispatch(fanout *forward.Fanout, call *rpc.Call, b *bundle) {
	to, verb := b.to, b.verb
	if level := p.r.Level; p.r.Serial == consistency.LocalSerial && verb == rpc.VerbPaxosCommit &&
		(level.Local() || level == consistency.Any) {
		call.Class = rpc.Unawaited
	}
	proposes := verb == rpc.VerbPaxosAccept || verb == rpc.VerbPaxosCommit
	if !proposes || len(call.Body) < minForwarded || !fanout.Takes(to) {
		p.c.Transport.Send(call)
		return
	}
	values := make([][]byte, len(b.steps))
	for i := range b.steps {
		values[i] = b.steps[i].Propose.Value
	}
	fanout.Twice = true
	fanout.Add(to, call, values...)
}

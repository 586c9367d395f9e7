package consistency

import "github.com/nodedb/nodedb/vnodes"

// SpansDatacenters reports whether a replication names several datacenters that have replicas.
func SpansDatacenters(rep vnodes.Replication) bool {
	count := 0
	for _, factor := range rep.Datacenters {
		count += min(factor, 1)
	}
	return count > 1
}

// startOverlap begins to track a write at Overlap. Unless a quorum is simply a majority of all replicas, which it is
// not during a move or after a failover, the write waits for a quorum.
func (t *Tracker) startOverlap(r *vnodes.Replicas, rep vnodes.Replication, localDC string) {
	t.start(Quorum, r, rep, localDC)
	if r.Moving() || r.Datacenters() != nil || !SpansDatacenters(rep) {
		return
	}
	factor := All.required(r.Old, rep, "")
	if n := &t.needs[0]; n.members == factor {
		n.required = (factor + 1) / 2
	}
}

package exec

import (
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/plan"
)

// warnOfRemains tells the client of a DELETE what may be left of a counter.
func (m *mutator) warnOfRemains(p plan.Partition) {
	if m.w.Counter && !m.w.Inserts && !m.w.Updates && !m.awaitsAllReplicas(p) {
		m.r.caution(fmt.Sprintf("An increment can bring back part of a deleted counter of %s until all replicas have "+
			"the deletion. If the counter may be used again, delete it at consistency level ALL", m.w.Table.FullName()))
	}
}

// warnOfSoleHint tells the client of a write at ANY that no replica gets it now.
func (m *mutator) warnOfSoleHint(p plan.Partition) {
	if m.r.params.Level == consistency.Any && m.r.x.cluster.ReplicasDown(m.w.Table, p.Token, p.Key) {
		m.r.caution("All replicas of a partition are unreachable, so this write at ANY is stored only as a hint. It can " +
			"be lost unless this node reaches a replica within max_hint_window. To get an error instead, write at ONE")
	}
}

// awaitsAllReplicas reports whether the request's consistency level requires every replica of a partition.
func (m *mutator) awaitsAllReplicas(p plan.Partition) bool {
	topology, catalog := m.r.x.cluster.Topology(), m.r.x.Catalog()
	if _, ok := catalog.Keyspace(m.w.Table.Keyspace); !ok || topology.Ring == nil {
		return true
	}
	var dc string
	for _, n := range topology.Nodes {
		if n.ID == topology.Self {
			dc = n.DC
		}
	}
	replication := catalog.ReplicationOf(m.w.Table, topology.Ring)
	replicas := topology.Ring.Place(replication).Replicas(p.Token, p.Key)
	level, err := consistency.NewWrite(m.r.params.Level, replicas, replication, dc)
	if err != nil {
		return true // the write is refused
	}
	_, _, required := level.Counts()
	return m.r.params.Level == consistency.All || required >= len(replicas.All())
}

// withRetryAdvice adds to the error of a write with an unknown outcome what repeating it does to a log table.
func withRetryAdvice(req *coordinator.WriteRequest, err error) error {
	if err == nil || !errors.As(err, new(*coordinator.Timeout)) && !errors.As(err, new(*coordinator.Failure)) {
		return err
	}
	if !slices.ContainsFunc(req.Writes, func(w coordinator.Write) bool { return w.Table.IsLog() }) &&
		!slices.ContainsFunc(req.Points, func(p coordinator.Points) bool { return p.Table.IsLog() }) {
		return err
	}
	return fmt.Errorf("%w (a log table may get the rows twice if the INSERT is repeated, unless the INSERT sets "+
		"log_shard, arrival and log_sequence, or has an Idempotency-Key over HTTP)", err)
}

package node

import (
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
)

// cassandraRelease is the version drivers see in system.local: it decides what else they ask for. It is the release that cqlsh 6.2 was made for, so
// that it doesn't warn; the language is that of all of 5.0.
const cassandraRelease = "5.0.0"

// measure registers this node's counters.
func (n *instance) measure() {
	s := n.coordinator.Stats()
	rounds, entries, relief := n.txn.Stats(), n.index.Stats(), n.hot.Stats()
	for _, c := range []struct {
		name, help string
		value      *atomic.Int64
	}{
		{"nodedb_member_address_changes_total", "Times that another node advertised new addresses.", &n.addressChanges},
		{"nodedb_coordinator_writes_total", "Write requests that this node coordinated.", &s.Writes},
		{"nodedb_coordinator_logged_batches_total", "Batches that this node coordinated through the batch log.", &s.Batches},
		{"nodedb_coordinator_reads_total", "Single-partition reads that this node coordinated.", &s.Reads},
		{"nodedb_coordinator_owned_total", "Writes and single-partition reads for which the coordinator was a replica. Token-aware drivers raise it.", &s.Owned},
		{"nodedb_coordinator_shared_reads_total", "Reads of hot partitions that shared another read's trip to the replicas.", &relief.SharedReads},
		{"nodedb_coordinator_combined_writes_total", "Writes to hot partitions that were sent in another write's message.", &relief.CombinedWrites},
		{"nodedb_coordinator_conditional_total", "Lightweight transactions that this node coordinated, and serial reads that had to finish a Paxos round.", &rounds.Conditional},
		{"nodedb_coordinator_contended_total", "Paxos rounds of lightweight transactions that were lost to another coordinator.", &rounds.Contended},
		{"nodedb_coordinator_rounds_forgotten_total", "Partitions whose old Paxos state this node had the replicas delete.", &rounds.Forgotten},
		{"nodedb_global_index_entries_written_total", "Entries of global indexes that this node wrote, for writes and builds.", &entries.Written},
		{"nodedb_global_index_lookups_total", "Pages that this node read by a global index.", &entries.Lookups},
		{"nodedb_global_index_stale_entries_total", "Entries of global indexes that led a lookup to a row without the value.", &entries.Stale},
		{"nodedb_global_index_entries_swept_total", "Stale entries of global indexes that this node removed.", &entries.Swept},
		{"nodedb_coordinator_range_reads_total", "Pages of token range scans that this node coordinated.", &s.Ranges},
		{"nodedb_coordinator_hinted_total", "Writes stored as hints for replicas that missed them.", &s.Hinted},
		{"nodedb_coordinator_digest_mismatches_total", "Reads for which the replicas returned different data.", &s.Mismatches},
		{"nodedb_coordinator_read_repairs_total", "Replicas updated by read repair.", &s.Repaired},
		{"nodedb_coordinator_speculative_reads_total", "Reads that queried an additional replica because one was slow.", &s.Speculated},
		{"nodedb_coordinator_retried_total", "Requests that were restarted because the token ring had changed.", &s.Retried},
		{"nodedb_coordinator_shed_total", "Requests that the coordinator refused because too many were in flight.", &s.Shed},
	} {
		n.metrics.CounterFunc(c.name, c.help, func() float64 { return float64(c.value.Load()) })
	}
	measureTransactions(n.metrics, rounds, n.replica.Acceptor)
	measureLocks(n.metrics, n.cluster.locks)
	measureStatements(n.metrics, &n.activity)
	measureSQLShare(n.metrics, n.cluster)
	n.measureHealth()
	n.peers.MeasureLinks(n.metrics)
	measureSQL(n.metrics, n.cluster)
	n.security.Measure(n.metrics)
	tableMetrics{n.cluster.Catalog, n.coordinator.TimesOfUsed, n.engine.Size, n.cluster.TableStatistics}.register(n.metrics)
	n.metrics.GaugeFunc("nodedb_transactions_staged", "SQL transactions in the cluster that have staged schema changes and have not ended.",
		func() float64 { return float64(len(n.cluster.Catalog().Drafts())) })
	n.metrics.GaugeFunc("nodedb_hints_pending", "Hints on this node that are waiting to be delivered.", func() float64 {
		var sum int64
		for _, count := range n.hints.PendingAll() {
			sum += count
		}
		return float64(sum)
	})
	n.measureClockAndVersions()
}

func (n *instance) measureClockAndVersions() {
	n.metrics.GaugeFunc("nodedb_clock_doubt", "1 while the node ignores a jump of the machine's wall clock, otherwise 0.", func() float64 {
		return oneIf(n.clock.Doubt() != nil)
	})
	n.metrics.GaugeFunc("nodedb_clock_distrust", "1 while the node refuses writes because its clock differs from the other nodes' clocks, otherwise 0.", func() float64 {
		return oneIf(n.clock.Trusted() != nil)
	})
	n.metrics.GaugeFunc("nodedb_clock_timestamps_ahead_seconds",
		"How far the node's timestamps are ahead of its clock since a clock was set back, otherwise 0.",
		func() float64 { return float64(max(0, n.clock.AheadUntil()-n.clock.Time())) / 1e6 })
	n.metrics.GaugeFunc("nodedb_cluster_version", "Internode protocol version that all nodes support.", func() float64 {
		return float64(n.cluster.protocolVersion())
	})
	n.metrics.GaugeFunc("nodedb_fault_tolerance_nodes",
		"How many more nodes can be lost while QUORUM and schema changes go on, or -1 if a quorum is missing.",
		func() float64 { return float64(n.admin.Tolerance().Nodes) })
	n.metrics.GaugeFunc("nodedb_fault_tolerance_rack",
		"1 if any one rack can be lost while QUORUM and schema changes go on, otherwise 0.",
		func() float64 { return oneIf(n.admin.Tolerance().Rack) })
	n.metrics.GaugeFunc("nodedb_protocol_version", "Internode protocol version of this node's release.", func() float64 { return rpc.Version })
	n.metrics.GaugeFunc("nodedb_upgrade_held", "1 while the upgrade to this node's release is held, otherwise 0.", func() float64 {
		return oneIf(n.log.Gate.UpgradeHeld())
	})
	n.metrics.GaugeFunc("nodedb_metadata_epoch", "Number of the newest metadata log entry that this node has applied.", func() float64 { return float64(n.cluster.View().Epoch) })
	n.metrics.GaugeFunc("nodedb_metadata_bytes", "Size of the cluster metadata: members, schema, roles and the state of purging.",
		metadataSize(func() *metalog.State { return n.log.State() }))
}

func oneIf(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}

// measureHealth registers the metrics that alerts use.
func (n *instance) measureHealth() {
	s := n.coordinator.Stats()
	n.metrics.CounterFunc("nodedb_coordinator_answered_total", "Writes and single-partition reads that this node finished coordinating.", func() float64 { return float64(s.Answered.Load()) })
	n.metrics.CounterFunc("nodedb_coordinator_answered_seconds_total", "Total time spent coordinating writes and single-partition reads.", func() float64 { return float64(s.AnsweredUs.Load()) / 1e6 })
	n.metrics.GaugeFunc("nodedb_members_down", "Nodes that this node sees as down.", func() (down float64) {
		for _, m := range n.cluster.View().Ring.Nodes() {
			down += oneIf(n.peers.StateOf(m) == "down")
		}
		return down
	})
	n.metrics.GaugeFunc("nodedb_stream_pending_ranges", "Token ranges of tables that this node still has to receive in the current topology change.", func() float64 {
		st, p := n.log.State(), n.topology.Progress()
		if !st.Moving() || p.Streamed == st.RingEpoch {
			return 0
		}
		return float64(p.Ranges - p.Done)
	})
	n.metrics.GaugeFunc("nodedb_storage_spare_bytes", "Disk space left until the node refuses writes.", func() float64 {
		spare, _ := n.engine.Spare()
		return float64(spare)
	})
}

// metadataSize returns a function that measures the encoded metadata, at most once in each epoch.
func metadataSize(state func() *metalog.State) func() float64 {
	var mu sync.Mutex
	var epoch uint64
	var size int
	return func() float64 {
		mu.Lock()
		defer mu.Unlock()
		if st := state(); st != nil && st.Epoch != epoch {
			epoch, size = st.Epoch, len(st.Append(nil))
		}
		return float64(size)
	}
}

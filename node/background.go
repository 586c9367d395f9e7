package node

import (
	"context"
	"net/http"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/monitor/telemetry"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// forgetRounds periodically finds partitions without a lightweight transaction for paxos_purge_grace_period, and makes
// their replicas delete the Paxos state.
func (n *Node) forgetRounds(ctx context.Context) {
	every := min(time.Hour, time.Duration(n.Config.PaxosPurgeGracePeriod)/4)
	every += every * time.Duration(n.cluster.self[len(n.cluster.self)-1]) / 256 // not all nodes at once
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, t := range n.cluster.View().Catalog.Stored() {
			if err := n.forgetRoundsOf(ctx, t); err != nil && ctx.Err() == nil {
				n.logger.Warn("cannot read the Paxos state of lightweight transactions",
					"keyspace", t.Keyspace, "table", t.Name, "why", err)
			}
		}
	}
}

func (n *Node) forgetRoundsOf(ctx context.Context, t *schema.Table) error {
	for after, more := "", true; more && ctx.Err() == nil; more = after != "" {
		past, next, err := n.replica.RestingRounds(t.Storage, after)
		if err != nil {
			return err
		}
		n.txn.ForgetRounds(ctx, t, past)
		after = next
	}
	return forgetMarkers(ctx, n.replica, n.txn, t.Storage)
}

// keepBackups calls Options.Backup at the times in backup_at. It skips a time that passes while the node is down or
// another backup is running.
func (n *Node) keepBackups(ctx context.Context) {
	failing := n.metrics.Gauge("nodedb_backup_failed", "1 if the last scheduled backup failed, otherwise 0.")
	n.backups.register(n.metrics, n.Config.BackupPlace != "")
	if n.Config.BackupPlace == "" {
		return
	}
	if n.Backup == nil {
		failing.Set(1)
		n.logger.Error("backup_destination is set, but the program that embeds this node does not support scheduled backups")
		return
	}
	for looked := time.Now(); clock.Sleep(ctx, time.Second) == nil; { // the times may change, and so may the clock
		now := time.Now()
		due, _ := n.cluster.Config().NextBackup(looked) // they were validated
		if looked = now; now.Before(due) {
			continue
		}
		if summary, err := n.Backup(ctx, n.cluster.Config()); err != nil {
			failing.Set(1)
			n.logger.Error("scheduled backup failed", "why", err)
		} else {
			failing.Set(0)
			if err := n.backups.scheduled.set(time.Now()); err != nil {
				n.logger.Warn("cannot store the time of the scheduled backup; its age will be wrong after a restart", "why", err)
			}
			n.logger.Info("scheduled backup completed", "what", summary)
		}
		looked = time.Now()
	}
}

// exportTraces sends traced requests to a collector, if one is set. REQUIRES: the client ports are not open yet.
func (n *Node) exportTraces(life context.Context) {
	c := n.Config
	if c.OTLPEndpoint == "" {
		return
	}
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse } // the headers are for this collector alone
	e := telemetry.New(telemetry.Options{Endpoint: c.OTLPEndpoint, Headers: c.OTLPHeaders, Cluster: c.ClusterName, Release: n.Release, Logger: n.logger, Metrics: n.metrics,
		Client: &http.Client{Transport: &http.Transport{Proxy: http.ProxyFromEnvironment}, CheckRedirect: stay}})
	n.cluster.traces.Export = e.Add
	n.goBackground(func() { e.Run(life) })
}

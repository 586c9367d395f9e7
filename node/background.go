package node

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/monitor/telemetry"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/hardware"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// newRunner returns the runner of a node's background work.
func newRunner(m *metrics.Registry, c *config.Config, s *sched.Scheduler) *background.Runner {
	r := background.NewRunner(m, s)
	setThrottles(r.Pacer, c)
	return r
}

// newScheduler returns the scheduler of a node's CPU and disk.
func newScheduler(n *instance) *sched.Scheduler {
	o := sched.Options{Yield: n.Host.Yield, Metrics: n.metrics}
	o.Level = func(role string) sched.Level {
		if role == "" { // also before the node has a schema
			return sched.Level{}
		}
		level := n.cluster.Catalog().Roles.EffectiveLevel(role)
		return sched.Level{Shares: level.Shares, Batch: level.Workload == schema.WorkloadBatch}
	}
	if process := n.Host.Process; process != nil {
		o.CPUTime = func() time.Duration {
			seconds, _ := process()
			return time.Duration(seconds * float64(time.Second))
		}
	} else {
		o.CPUTime, o.Quota = storage.CPUTime, hardware.CPUQuota()
	}
	return sched.New(o)
}

func setThrottles(p *background.Pacer, c *config.Config) {
	p.Repair.Set(c.AntiEntropyThrottle)
	p.Streaming.Set(c.StreamThroughput)
	p.Hints.Set(c.HintedHandoffRate)
	p.BatchLog.Set(c.BatchlogReplayRate)
}

// Jobs is for system_views.jobs.
func (c *cluster) Jobs() []background.Status { return c.jobs.Jobs() }

// forgetRounds periodically finds partitions without a lightweight transaction for paxos_purge_grace_period, and makes
// their replicas delete the Paxos state.
func (n *instance) forgetRounds(ctx context.Context) {
	every := min(time.Hour, time.Duration(n.Config.PaxosPurgeGracePeriod)/4)
	every += every * time.Duration(n.cluster.self[len(n.cluster.self)-1]) / 256 // not all nodes at once
	step := func(ctx context.Context, _ *background.Run) (failed error) {
		tables := n.cluster.View().Catalog.Stored()
		for i, t := range tables {
			background.Progress(ctx, int64(i), int64(len(tables)), "tables")
			if err := n.forgetRoundsOf(ctx, t); err != nil && ctx.Err() == nil {
				n.logger.Warn("cannot read the Paxos state of lightweight transactions",
					"keyspace", t.Keyspace, "table", t.Name, "why", err)
				failed = fmt.Errorf("%s: %w", t.FullName(), err)
			}
		}
		return failed
	}
	background.Loop(ctx, background.Job{Name: "paxos_purge", Tick: every, Step: step})
}

func (n *instance) forgetRoundsOf(ctx context.Context, t *schema.Table) error {
	for after, more := "", true; more && ctx.Err() == nil; more = after != "" {
		past, next, err := n.replica.Acceptor.RestingRounds(ctx, t.Storage, after)
		if err != nil {
			return err
		}
		n.txn.ForgetRounds(ctx, t, past)
		after = next
	}
	return forgetMarkers(ctx, n.replica.Acceptor, n.txn, t.Storage)
}

// exportTraces sends traced requests to a collector, if one is set. REQUIRES: the client ports are not open yet.
func (n *instance) exportTraces(life context.Context) {
	c := n.Config
	if c.OTLPEndpoint == "" {
		return
	}
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse } // the headers are for this collector alone
	e := telemetry.New(telemetry.Options{Endpoint: c.OTLPEndpoint, Headers: c.OTLPHeaders, Cluster: c.ClusterName, Release: n.Release, Logger: n.logger, Metrics: n.metrics,
		Client: &http.Client{Transport: &http.Transport{Proxy: http.ProxyFromEnvironment}, CheckRedirect: stay}})
	n.cluster.traces.Export = e.Add
	n.jobs.Go(func() { e.Run(life) })
}

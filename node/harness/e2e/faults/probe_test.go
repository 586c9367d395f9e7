package faults

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/localcluster"
)

// probe asks through one node, at a steady pace, and counts.
type probe struct {
	client     history.Client
	statement  func(i int) *history.Statement
	done, fail int
	why        error // of the last that failed
	latencies  []time.Duration
}

// run asks every pace until the context ends; a request isn't sent before the last one's answer.
func (p *probe) run(ctx context.Context, pace time.Duration) {
	tick := time.NewTicker(pace)
	defer tick.Stop()
	for i := 0; ctx.Err() == nil; i++ {
		own, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTime)
		began := time.Now()
		if r := p.client.Run(own, p.statement(i)); r.Outcome == history.Done {
			p.done++
			p.latencies = append(p.latencies, time.Since(began))
		} else {
			p.fail, p.why = p.fail+1, r.Err
		}
		cancel()
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// percentile of the latencies of the probes' requests that were done.
func percentile(probes []*probe, share float64) time.Duration {
	var all []time.Duration
	for _, p := range probes {
		all = append(all, p.latencies...)
	}
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return all[min(len(all)-1, int(share*float64(len(all))))]
}

// quorumMix writes and reads at QUORUM, half and half, keys of its own.
func quorumMix(table string, keys int) func(i int) *history.Statement {
	return func(i int) *history.Statement {
		k := i / 2 % keys
		text := fmt.Sprintf("INSERT INTO %s (k, v) VALUES (%d, 'probe %d')", table, k, i)
		if i%2 == 1 {
			text = fmt.Sprintf("SELECT v FROM %s WHERE k = %d", table, k)
		}
		return &history.Statement{CQL: text, Level: consistency.Quorum}
	}
}

// newProbes makes a table and a probe through each of the nodes.
func newProbes(t *testing.T, c *localcluster.Cluster, nodes ...int) []*probe {
	t.Helper()
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE IF NOT EXISTS probe"+e2e.SimpleRF3, "CREATE TABLE IF NOT EXISTS probe.t (k int PRIMARY KEY, v text)")
	var out []*probe
	for _, i := range nodes {
		through := &e2e.HistoryClient{Node: c.Nodes[i]}
		t.Cleanup(through.Close)
		out = append(out, &probe{client: through, statement: quorumMix("probe.t", 500)})
	}
	return out
}

// measure runs probes side by side for so long.
func measure(probes []*probe, pace, long time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), long)
	defer cancel()
	measureUntil(ctx, probes, pace)
}

// measureUntil runs probes side by side until the context ends.
func measureUntil(ctx context.Context, probes []*probe, pace time.Duration) {
	var all sync.WaitGroup
	for _, p := range probes {
		p.done, p.fail, p.latencies = 0, 0, nil
		all.Go(func() { p.run(ctx, pace) })
	}
	all.Wait()
}

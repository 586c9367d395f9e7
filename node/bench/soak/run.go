package soak

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/consumer"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// checkEvery is how often each table is read in full. A row is checked several times in each of its stages.
const checkEvery = lifetime / 9

// run is the state of one soak test.
type run struct {
	Options
	scale
	*output
	faults     *faults
	workloads  []*workload
	backupDir  string
	joinBegins chan time.Time // has room for one; see backUpDaily
	backedUp   contents       // of the last backup

	filled           []*filledTable
	peak             float64 // the operations on the filled tables that the cluster can serve in a second
	workerSeeds      atomic.Uint64
	started, skipped atomic.Int64 // scheduled operations

	recoveries recoveries
	latency    metrics.Distribution // of the requests in all samples

	traffic                           traffic
	cycles, checks, backups, healings atomic.Int64
}

func (r *run) execute(ctx context.Context) error {
	defer r.faults.stop()
	if err := r.start(ctx); err != nil {
		return err
	}
	if err := r.load(ctx); err != nil {
		return err
	}
	r.say("checking all tables through each node")
	for _, n := range r.faults.running {
		if err := r.verifyAll(ctx, n, nil); err != nil {
			return fmt.Errorf("through node %d: %w", n.Index, err)
		}
	}
	if err := r.verifyFilled(ctx, r.faults.running[0], nil); err != nil {
		return err
	}
	r.faults.stop()
	r.say("restoring the last backup into a new cluster")
	if err := r.restore(ctx); err != nil {
		return fmt.Errorf("the last backup: %w", err)
	}
	return nil
}

func (r *run) client(nodes ...*localcluster.Node) *client {
	c := &client{level: consistency.Quorum, traffic: &r.traffic, note: r.note}
	for _, n := range nodes {
		c.links = append(c.links, &link{cqlAddress: n.CQL(), sqlAddress: n.Endpoint("postgres_port")})
	}
	return c
}

// start starts three nodes, and creates the tables.
func (r *run) start(ctx context.Context) error {
	nodes := r.faults.cluster.Nodes[:3]
	for _, n := range nodes {
		if err := r.faults.launch(n); err != nil {
			return err
		}
	}
	if err := r.faults.await(ctx, r.faults.healthy); err != nil {
		return err
	}
	c := r.client(nodes[0])
	defer c.close()
	if r.Duration >= r.judged() {
		r.say("filling the metadata log")
		if err := fillMetadataLog(ctx, c); err != nil {
			return err
		}
	}
	if err := createAll(ctx, c, r.workloads); err != nil {
		return err
	}
	return r.fillNodes(ctx, c)
}

// fillMetadataLog makes as many entries as a node keeps. The workloads would take ten minutes for that, and the filling
// would then count as growth.
func fillMetadataLog(ctx context.Context, c *client) error {
	const keptEntries = 1000
	statements := []string{createKeyspace, "DROP KEYSPACE IF EXISTS " + keyspace}
	for i := range keptEntries {
		if _, _, err := c.run(ctx, false, statements[i%2]); err != nil {
			return err
		}
	}
	return nil
}

func createAll(ctx context.Context, c *client, workloads []*workload) error {
	for _, statement := range []string{createKeyspace, "CREATE DATABASE IF NOT EXISTS " + database} {
		if _, _, err := c.run(ctx, false, statement); err != nil {
			return err
		}
	}
	for _, w := range workloads {
		if err := w.create(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// repeat calls step once in each period, until it fails or stop is closed.
func repeat(ctx context.Context, stop <-chan struct{}, period time.Duration, step func() error) error {
	return each(ctx, stop, time.Tick(period), step)
}

// each calls step whenever it is due, until it fails or stop is closed.
func each(ctx context.Context, stop <-chan struct{}, due <-chan time.Time, step func() error) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-stop:
			return nil
		case <-due:
			if err := step(); err != nil {
				return err
			}
		}
	}
}

// load runs the workloads during all cycles of faults and the last backup, or until the first failure.
func (r *run) load(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	faultsDone, backupsDone := make(chan struct{}), make(chan struct{})
	work := func(w *workload, period time.Duration, step func(*client) error) {
		group.Go(func() error {
			c := r.client(r.faults.cluster.Nodes...)
			defer c.close()
			if err := repeat(ctx, backupsDone, period, func() error { return step(c) }); err != nil {
				return fmt.Errorf("workload %s: %w", w.name, err)
			}
			return nil
		})
	}
	for _, w := range r.workloads {
		work(w, time.Second/time.Duration(r.Rate), func(c *client) error { return w.step(ctx, c) })
		work(w, checkEvery, func(c *client) error {
			defer r.checks.Add(1)
			return w.verify(ctx, c, nil)
		})
	}
	group.Go(func() error { return r.consume(ctx, backupsDone) })
	if r.Fill > 0 {
		if err := r.measurePeak(ctx); err != nil {
			group.Go(func() error { return err }) // this ends the workloads, unless one of them has failed first
			return group.Wait()
		}
		group.Go(func() error { return r.runAtHalfLoad(ctx, backupsDone) })
	}
	group.Go(func() error { return r.sample(ctx, faultsDone) })
	group.Go(func() error {
		defer close(backupsDone)
		return r.backUpDaily(ctx, faultsDone)
	})
	group.Go(func() error {
		err := r.injectFaults(ctx)
		if err == nil {
			close(faultsDone)
		}
		return err
	})
	return group.Wait()
}

// injectFaults spreads the faults evenly over each cycle. A slow recovery makes its cycle longer, and skips no fault.
func (r *run) injectFaults(ctx context.Context) error {
	cycles, cycle := r.cyclesOf(r.Duration), r.faults.cycle()
	length := r.Duration / time.Duration(cycles)
	// The last slot has no fault, so that purging catches up. The faults of a long cycle take all the time themselves.
	slot := min(length, 2*shortCycle) / time.Duration(len(cycle)+1)
	for done := range cycles {
		began := time.Now()
		for i, f := range cycle {
			due := began.Add(time.Duration(i)*slot + time.Duration(r.faults.random.Int64N(int64(slot/4))))
			if err := clock.Sleep(ctx, time.Until(due)); err != nil {
				return err
			}
			r.say("cycle %d of %d: %s node %d (so far %d requests, %d checks, %d backups)", done+1, cycles,
				f.name, f.node.Index, r.traffic.answered.Load(), r.checks.Load(), r.backups.Load())
			if f.name == "add" && f.node == r.faults.cluster.Nodes[3] && len(r.joinBegins) == 0 {
				r.joinBegins <- time.Now()
			}
			if err := r.inject(ctx, f); err != nil {
				return fmt.Errorf("%s node %d: %w", f.name, f.node.Index, err)
			}
		}
		if r.Fill > 0 {
			if err := r.catchUp(ctx); err != nil {
				return err
			}
		}
		if err := clock.Sleep(ctx, max(slot, time.Until(began.Add(length)))); err != nil {
			return err
		}
		r.cycles.Add(1)
	}
	return r.faults.await(ctx, r.faults.healthy)
}

func (r *run) inject(ctx context.Context, f fault) error {
	if err := r.faults.await(ctx, r.faults.healthy); err != nil {
		return err
	}
	err := r.timed(f.name, time.Now(), func() error {
		if err := f.inject(ctx, f.node); err != nil {
			return err
		}
		return r.faults.await(ctx, r.faults.healthy)
	})
	if err != nil {
		return err
	}
	if f.name == "damage" {
		r.healings.Add(1)
	}
	r.note("the cluster has recovered")
	return nil
}

// timed runs a recovery, and adds its duration and the latency of the requests meanwhile to the report.
func (r *run) timed(name string, began time.Time, recovery func() error) error {
	before := r.traffic.latency.Snapshot()
	if err := recovery(); err != nil {
		return err
	}
	during := r.traffic.latency.Snapshot()
	during.Sub(&before)
	r.recoveries.add(name, time.Since(began), &during)
	return nil
}

// consume follows the change log, and returns once it has the changes that were made until stop was closed.
func (r *run) consume(ctx context.Context, stop <-chan struct{}) error {
	w := r.workloads[slices.IndexFunc(r.workloads, func(w *workload) bool { return w.name == changesTable })]
	sink := newFeed(w.model)
	nodes := r.faults.cluster.Nodes
	caughtUp := errors.New("the consumer has caught up")
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		_, err := consumer.Run(ctx, consumer.Options{
			Nodes:    consumer.NewNodes(adminOf(nodes[1]), adminOf(nodes[0])), // it begins on a node that is killed
			Keyspace: keyspace, Table: changesTable, From: "earliest", Sink: sink, Say: r.note,
		})
		return err
	})
	group.Go(func() error {
		overdue := func() error { return sink.check(w.steps.before(time.Now().Add(-patience))) }
		if err := repeat(ctx, stop, pollEvery, overdue); err != nil {
			return err
		}
		return repeat(ctx, nil, pollEvery, func() error {
			if sink.check(w.steps.count()) == nil {
				return caughtUp
			}
			return overdue()
		})
	})
	if err := group.Wait(); !errors.Is(err, caughtUp) {
		return fmt.Errorf("the change log: %w", err)
	}
	return nil
}

func (r *run) sample(ctx context.Context, stop <-chan struct{}) error {
	s := sampler{nodes: r.faults.cluster.Nodes, backups: r.backupDir, last: map[string]float64{}}
	own := func() map[string]float64 {
		return map[string]float64{
			"seconds": time.Since(r.began).Seconds(), "requests": float64(r.traffic.answered.Load()),
			"checks": float64(r.checks.Load()), "backups": float64(r.backups.Load()),
			"healings": float64(r.healings.Load()), valueBytes: float64(replicas * r.traffic.written.Load()),
		}
	}
	if _, err := s.take(ctx, own()); err != nil { // the work before the load doesn't count
		return err
	}
	before := r.traffic.latency.Snapshot()
	return repeat(ctx, stop, sampleEvery, func() error {
		counters := own()
		now, err := s.take(ctx, counters)
		if err != nil {
			r.note("a sample was skipped: %v", err)
			return nil
		}
		if now.Values[panics] > 0 {
			return errors.New("a request has panicked; the log of its node has the stack trace")
		}
		since := r.traffic.latency.Snapshot()
		since.Sub(&before)
		before.Add(&since)
		r.latency.Add(&since)
		now.Values[p99] = milliseconds(since.Quantile(0.99))
		now.Seconds = counters["seconds"]
		now.Quarter = min(quarters, 1+quarters*int(r.cycles.Load())/r.cyclesOf(r.Duration))
		return r.record(now)
	})
}

// verifyAll checks every table through one node. CQL reads all replicas.
func (r *run) verifyAll(ctx context.Context, n *localcluster.Node, backedUp []stepRange) error {
	c := r.client(n)
	defer c.close()
	c.level = consistency.All
	for i, w := range r.workloads {
		var backup *stepRange
		if backedUp != nil {
			backup = &backedUp[i]
		}
		if err := w.verify(ctx, c, backup); err != nil {
			return fmt.Errorf("workload %s: %w", w.name, err)
		}
	}
	return nil
}

// Package soak is nodedb bench soak. It runs checked workloads on real nodes for hours, while nodes are killed,
// damaged, added and removed, and reports what grows although the live data doesn't. Start reading at Run and model.
// A fill adds tables of a real size; see filledTable and scale.
//
// Invariants:
//  1. A table's rows follow from the number of acknowledged steps, so the checks need no history. A workload has one
//     writer, which repeats each statement until it is acknowledged. Contended writes are left to node/harness.
//  2. Every quarter of a judged run has the same number of cycles, and every cycle has the same faults.
//  3. A fault begins only when the cluster has recovered from the one before. Nothing is repaired by a command.
package soak

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/nodedb/nodedb/node/localcluster"
)

const (
	// lifetime is how long a row lives until it is deleted or expires.
	lifetime = 90 * time.Second
	// patience is how long a statement or a change may take until the run fails.
	patience = 3 * time.Minute

	// MinDuration is the shortest run in which rows are deleted and purged.
	MinDuration = 3 * time.Minute
	// MaxRate bounds Options.Rate, and with it the memory of the checks.
	MaxRate = 100
)

// ErrInterrupted is the error of a run whose context has ended.
var ErrInterrupted = errors.New("the soak test was interrupted")

// Options of Run.
type Options struct {
	Binary   string // the path of nodedb
	Prefix   string // the first three numbers of the nodes' addresses
	Dir      string // in which the nodes' temporary directory is created; "": the system's
	Output   string // a new or empty directory for plots, samples, events and the report
	Duration time.Duration
	Seed     int64
	Rate     int       // the rows that each workload inserts per second
	Fill     int64     // the bytes of further rows on each node, from MinFill to MaxFill; or 0
	Progress io.Writer // may be nil
}

// ports differ from the defaults, so that the test can run beside a node or PostgreSQL.
var ports = map[string]int{
	"native_transport_port": 29042, "storage_port": 27000, "gossip_port": 27001, "http_port": 28181,
	"postgres_port": 26432,
}

// Run runs the soak test. Once nodes were started it returns a report, also with an error. It stops all nodes, and
// deletes their data unless the test has failed. The nodes inherit the environment.
func Run(ctx context.Context, o Options) (*Report, error) {
	dir, err := os.MkdirTemp(o.Dir, "nodedb-soak-")
	if err != nil {
		return nil, err
	}
	size := scale{o.Fill}
	cluster := localcluster.New(localcluster.Options{
		Binary: o.Binary, Dir: dir, Prefix: o.Prefix, Flags: size.settings(), Env: size.environment(), Ports: ports,
	}, 3)
	cluster.Plan()
	if err := errors.Join(cluster.CheckFree(), size.checkRoom(dir)); err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	out, err := openOutput(o.Output, o.Progress)
	if err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	r := &run{
		Options: o, scale: size, output: out, backupDir: filepath.Join(dir, "backups"), joinBegins: make(chan time.Time, 1),
		faults: &faults{
			cluster: cluster, patience: size.patience(), random: rand.New(rand.NewPCG(uint64(o.Seed), 0)), note: out.note,
		},
		workloads: newWorkloads(uint64(o.Seed), o.Rate, o.Rate*int(lifetime.Seconds()), size.grace()),
	}
	if o.Fill > 0 {
		r.filled = newFilledTables(uint64(o.Seed), o.Fill, size.grace())
	}
	out.say("starting three nodes in %s, with --seed %d", dir, o.Seed)
	out.say("plots: %s; console: %s", filepath.Join(o.Output, "plots.svg"), cluster.Nodes[0].URL("/"))
	err = r.execute(ctx)

	report, unmet := r.report()
	report.Restored = err == nil
	err = errors.Join(err, unmet)
	switch {
	case err == nil:
		err = os.RemoveAll(dir)
	case ctx.Err() != nil:
		err = errors.Join(ErrInterrupted, os.RemoveAll(dir))
	default:
		report.KeptData = dir
		err = fmt.Errorf("the soak test failed: %w", err)
	}
	if report.Passed = err == nil; err != nil {
		report.Error = err.Error()
	}
	return report, errors.Join(err, out.close(report))
}

// report describes the run so far. If all cycles are complete, it also returns what has grown, stopped or fallen behind.
func (r *run) report() (*Report, error) {
	report := &Report{
		Seed: r.Seed, Seconds: time.Since(r.began).Seconds(), Cycles: int(r.cycles.Load()), Output: r.Output,
		Requests: r.traffic.answered.Load(), FailedAttempts: r.traffic.failed.Load(),
		FillBytes: r.Fill, PeakOperations: r.peak, Operations: r.started.Load(), Skipped: r.skipped.Load(),
		Recoveries: r.recoveries, judgedFrom: r.judged(),
	}
	unmet := report.count(r.chart.byQuarter)
	report.P99 = milliseconds(r.latency.Quantile(0.99))
	switch {
	case report.Cycles < r.cyclesOf(r.Duration):
		return report, nil
	case r.Duration >= r.judged():
		unmet = report.judge(r.chart.byQuarter)
	}
	return report, errors.Join(unmet, report.keptUp())
}

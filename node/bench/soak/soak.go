// Package soak is nodedb bench soak. It runs checked workloads on real nodes for hours, while nodes are killed,
// damaged, added and removed, and reports what grows although the live data doesn't. Start reading at Run and model.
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
	// day is what a day of maintenance is shortened to, so that two hours hold about a year.
	day = 20 * time.Second
	// lifetime is how long a row lives until it is deleted or expires.
	lifetime = 90 * time.Second
	// patience is how long a statement, a change or a recovery may take until the run fails.
	patience = 3 * time.Minute
	// usualCycle is the least time for a cycle of faults, unless the whole run is shorter.
	usualCycle = 5 * time.Minute

	// MinDuration is the shortest run in which rows are deleted and purged.
	MinDuration = 3 * time.Minute
	// JudgedDuration is the shortest run whose quarters are compared.
	JudgedDuration = quarters * usualCycle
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
	Progress io.Writer // may be nil
}

// settings shorten the periods of maintenance, and make the caches so small that the first quarter fills them.
var settings = map[string]string{
	"cluster-name":             "soak",
	"num-tokens":               "4",     // repair has a session for each range, which would else cost more than the workloads
	"sql-memory":               "64MiB", // the garbage of queries may take half of it, and would hide a leak
	"anti-entropy-target":      day.String(),
	"purge-interval":           "2s", // indexes are swept every 60 intervals, which must fit into the life of node 3
	"scrub-interval":           (2 * day).String(),
	"max-hint-window":          (day / 2).String(), // a killed node is down for longer, and so depends on repair
	"paxos-purge-grace-period": "1m",
	"disk-failure-limit":       "0", // it counts real weeks
	"cache-size":               "16MiB",
	"row-cache-size":           "1MiB",
	"sql-columnar-cache-size":  "4MiB",
}

// environment puts the rows of large_rows into blob files, which a node otherwise uses only for much larger tables.
var environment = []string{fmt.Sprint("TEST_NODEDB_BLOB_BYTES=", largeValue/2)}

// ports differ from the defaults, so that the test can run beside a node or PostgreSQL.
var ports = map[string]int{
	"native_transport_port": 29042, "storage_port": 27000, "gossip_port": 27001, "http_port": 28181,
	"postgres_port": 26432,
}

// cyclesOf returns the number of cycles of faults in a run.
func cyclesOf(duration time.Duration) int {
	if duration < JudgedDuration {
		return max(1, int(duration/usualCycle))
	}
	return quarters * int(duration/JudgedDuration)
}

// Run runs the soak test. Once nodes were started it returns a report, also with an error. It stops all nodes, and
// deletes their data unless the test has failed. The nodes inherit the environment.
func Run(ctx context.Context, o Options) (*Report, error) {
	dir, err := os.MkdirTemp(o.Dir, "nodedb-soak-")
	if err != nil {
		return nil, err
	}
	cluster := localcluster.New(localcluster.Options{
		Binary: o.Binary, Dir: dir, Prefix: o.Prefix, Flags: settings, Env: environment, Ports: ports,
	}, 3)
	cluster.Plan()
	if err := cluster.CheckFree(); err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	out, err := openOutput(o.Output, o.Progress)
	if err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	r := &run{
		Options: o, output: out, backupDir: filepath.Join(dir, "backups"),
		faults:    &faults{cluster: cluster, random: rand.New(rand.NewPCG(uint64(o.Seed), 0)), note: out.note},
		workloads: newWorkloads(uint64(o.Seed), o.Rate, o.Rate*int(lifetime.Seconds())),
	}
	out.say("starting three nodes in %s, with --seed %d", dir, o.Seed)
	out.say("plots: %s; console: %s", filepath.Join(o.Output, "plots.svg"), cluster.Nodes[0].URL("/"))
	err = r.execute(ctx)

	report := &Report{
		Seed: o.Seed, Seconds: time.Since(out.began).Seconds(), Cycles: int(r.cycles.Load()), Output: o.Output,
		Requests: r.traffic.answered.Load(), FailedAttempts: r.traffic.failed.Load(), Restored: err == nil,
	}
	missing := report.count(out.chart.byQuarter)
	if report.Cycles == cyclesOf(o.Duration) {
		if o.Duration >= JudgedDuration {
			missing = report.judge(out.chart.byQuarter)
		}
		err = errors.Join(err, missing)
	}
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

package soak

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/localcluster"
)

const (
	// workers is the number of clients of the filled tables. Each has its own slots.
	workers = 64
	// calibration is how long the workers run without pauses, to find what the cluster can serve.
	calibration = 30 * time.Second
	// maxLate is how long after its time an operation is skipped.
	maxLate = 10 * time.Second
)

// writeCSV writes the first row of each slot.
func (t *filledTable) writeCSV(to io.Writer) error {
	out := bufio.NewWriterSize(to, 1<<20)
	prefix := ",0x"
	if t.sql {
		prefix = `,\x`
	}
	line := []byte("part,id,tag,v\n")
	for slot := range t.slots {
		line = fmt.Appendf(line, "%d,%d,%d%s", slot/partitionRows, slot, slot, prefix)
		if _, err := out.Write(append(t.appendValue(line, slot, firstRevision), '\n')); err != nil {
			return err
		}
		line = line[:0]
	}
	return out.Flush()
}

// load creates a table, and fills it by the bulk path: COPY in the database, and nodedb load in the keyspace.
func (t *filledTable) load(ctx context.Context, c *client, f *faults) error {
	for _, template := range t.schema {
		if _, _, err := c.run(ctx, t.sql, t.expand(template, 0, 0)); err != nil {
			return err
		}
	}
	rows, pipe := io.Pipe()
	var writer errgroup.Group
	writer.Go(func() error { return pipe.CloseWithError(t.writeCSV(pipe)) })
	defer func() { _, _ = rows.Close(), writer.Wait() }() // the reader of the pipe gets the writer's error
	l := c.links[0]
	if !t.sql {
		return f.commandWithInput(ctx, rows, "load", "--host", l.cqlAddress, "--table", t.fullName(), "-")
	}
	_, err := l.sql.CopyFrom(ctx, rows, "COPY "+t.name+" (part, id, tag, v) FROM STDIN (FORMAT csv, HEADER)")
	return err
}

// fillNodes loads the filled tables.
func (r *run) fillNodes(ctx context.Context, c *client) error {
	for _, t := range r.filled {
		r.say("loading %d rows into %s", len(t.slots), t.fullName())
		if err := t.load(ctx, c, r.faults); err != nil {
			return fmt.Errorf("loading %s: %w", t.fullName(), err)
		}
	}
	return nil
}

// measurePeak finds how many operations on the filled tables the cluster can serve, beside the other workloads.
func (r *run) measurePeak(ctx context.Context) error {
	r.say("measuring what the cluster can serve")
	var operations atomic.Int64
	began := time.Now()
	err := r.runWorkers(ctx, func(int, *client) (bool, error) {
		operations.Add(1)
		return time.Since(began) < calibration, nil
	})
	r.peak = float64(operations.Load()) / time.Since(began).Seconds()
	r.say("it serves %.0f operations a second; the test runs %.0f", r.peak, r.peak/2)
	return err
}

// runWorkers runs operations on random rows of the filled tables. A worker calls next before each, and ends if that
// returns false.
func (r *run) runWorkers(ctx context.Context, next func(worker int, c *client) (bool, error)) error {
	group, ctx := errgroup.WithContext(ctx)
	for worker := range workers {
		random := rand.New(rand.NewPCG(uint64(r.Seed), r.workerSeeds.Add(1)))
		group.Go(func() error {
			c := r.client(r.faults.cluster.Nodes...)
			defer c.close()
			for {
				if more, err := next(worker, c); !more || err != nil {
					return err
				}
				t := pick(r.filled, random.IntN(100))
				slot := worker + workers*random.IntN((len(t.slots)-worker+workers-1)/workers)
				if err := t.operate(ctx, c, slot, random); err != nil {
					return fmt.Errorf("workload %s: %w", t.name, err)
				}
			}
		})
	}
	return group.Wait()
}

func pick(tables []*filledTable, percentile int) *filledTable {
	for ; percentile >= tables[0].percent; tables = tables[1:] {
		percentile -= tables[0].percent
	}
	return tables[0]
}

// runAtHalfLoad runs operations on a fixed schedule, until stop is closed. A worker that is late catches up, and its
// delay counts as latency. So a stall shows in the p99 as independent users would feel it. Like them, a worker gives up
// operations that are long overdue.
func (r *run) runAtHalfLoad(ctx context.Context, stop <-chan struct{}) error {
	period := time.Duration(float64(time.Second) * workers / (r.peak / 2))
	var due [workers]time.Time
	for worker := range due {
		due[worker] = time.Now().Add(period * time.Duration(worker) / workers)
	}
	return r.runWorkers(ctx, func(worker int, c *client) (bool, error) {
		select {
		case <-stop:
			return false, nil
		default:
		}
		due[worker] = due[worker].Add(period)
		for ; time.Since(due[worker]) > maxLate; due[worker] = due[worker].Add(period) {
			r.skipped.Add(1)
		}
		r.started.Add(1)
		c.late = max(0, time.Since(due[worker]))
		return true, clock.Sleep(ctx, time.Until(due[worker]))
	})
}

// verifyFilled reads all filled tables from all replicas. backedUp is nil unless the tables were restored.
func (r *run) verifyFilled(ctx context.Context, n *localcluster.Node, backedUp []stateRange) error {
	c := r.client(n)
	defer c.close()
	c.level = consistency.All
	for i, t := range r.filled {
		r.say("checking the %d rows of %s", len(t.slots), t.fullName())
		want := stateRange{t.acknowledged(), t.sent()}
		if backedUp != nil {
			want = backedUp[i]
		}
		err := t.verify(ctx, c, want)
		if err == nil {
			err = t.verifyLookups(ctx, c, want)
		}
		if err != nil {
			return fmt.Errorf("workload %s: %w", t.name, err)
		}
	}
	return nil
}

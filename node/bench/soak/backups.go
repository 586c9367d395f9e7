package soak

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/nodedb/nodedb/node/localcluster"
)

// contents says which writes a backup must have, and which it may have.
type contents struct {
	steps  []stepRange  // of each workload
	states []stateRange // of each filled table
}

// backUpDaily takes backups under load. A fault may fail one of them, but not the last, which follows all faults.
// Filled nodes get one backup in each cycle instead, during its first join, and that must succeed.
func (r *run) backUpDaily(ctx context.Context, faultsDone <-chan struct{}) error {
	due := time.Tick(r.day())
	if r.Fill > 0 {
		due = r.joinBegins
	}
	err := each(ctx, faultsDone, due, func() error {
		err := r.backUp(ctx)
		if err != nil && r.Fill > 0 {
			return err
		} else if err != nil {
			r.note("%v", err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	r.say("taking the last backup")
	return r.backUp(ctx)
}

func (r *run) backUp(ctx context.Context) error {
	var has contents
	for _, w := range r.workloads {
		has.steps = append(has.steps, stepRange{least: w.steps.count()})
	}
	for _, t := range r.filled {
		has.states = append(has.states, stateRange{least: t.acknowledged()})
	}
	r.note("a backup begins")
	if r.Fill > 0 { // a cycle replaces most files, so the earlier backup would only take disk space
		if err := os.RemoveAll(r.backupDir); err != nil {
			return err
		}
	}
	host := httpOf(r.faults.cluster.Nodes[0])
	err := r.faults.command(ctx, "backup", "--keep", "7", "--exclude-down", "--host", host, r.backupDir)
	if err != nil {
		return err
	}
	r.note("the backup is complete")
	for i, w := range r.workloads {
		has.steps[i].most = w.steps.count() + 1
	}
	for i, t := range r.filled {
		has.states[i].most = t.sent()
	}
	r.backedUp = has
	r.backups.Add(1)
	return nil
}

// restore restores the last backup into a new cluster of one node, and checks all tables there.
func (r *run) restore(ctx context.Context) error {
	options := r.faults.cluster.Options
	options.Dir = filepath.Join(options.Dir, "restored")
	target := &faults{cluster: localcluster.New(options, 1), patience: r.faults.patience}
	defer target.stop()
	n := target.cluster.Nodes[0]
	if err := target.launch(n); err != nil {
		return err
	}
	if err := target.await(ctx, target.healthy); err != nil {
		return err
	}
	if err := r.faults.command(ctx, "restore", "--host", httpOf(n), r.backupDir); err != nil {
		return err
	}
	if err := r.verifyAll(ctx, n, r.backedUp.steps); err != nil {
		return err
	}
	return r.verifyFilled(ctx, n, r.backedUp.states)
}

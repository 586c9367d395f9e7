package antientropy

import (
	"context"
	"errors"
	"fmt"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Audit has each node hold its entries of a view or an index against its own rows, and fix them, or only say what is wrong (verify). Entries never travel, so
// nodes have nothing to compare with each other. A Difference is a row that lacks an entry Here.
func (r *Repairer) Audit(ctx context.Context, id [16]byte, index row.StorageID, verify bool, progress func(*Progress)) (*Progress, error) {
	view, start := r.View(), &Progress{}
	var live []*vnodes.Node
	for _, n := range view.Ring.Nodes() {
		if r.Alive(n.ID) {
			live = append(live, n)
		} else {
			start.problem(n.Address + " is down: its index and view entries were not checked")
		}
	}
	return r.follow(ctx, runRequest{Op: runAudit, Job: id, Needs: view.Epoch, Table: index, Verify: verify}, live, start, progress)
}

// audit is this node's part of it.
func (r *Repairer) audit(ctx context.Context, j *job, index row.StorageID, verify bool) {
	err := r.AuditEntries(ctx, index, !verify, func(a storeapi.Audited) {
		if j.idle() {
			j.cancel()
		}
		step := Progress{Entries: uint64(a.Entries), Missing: uint64(len(a.Missing)), Stale: uint64(a.Stale)}
		for _, at := range a.Missing {
			step.Differences = append(step.Differences, Difference{Here: r.Self, Token: at.Token, Key: at.Key, Clustering: at.Clustering})
		}
		j.mu.Lock()
		defer j.mu.Unlock()
		j.mu.progress.join(&step)
	})
	name := r.Self.String()
	if n, ok := r.View().Ring.Node(r.Self); ok {
		name = n.Address
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if errors.Is(err, storeapi.ErrBuilding) {
		j.mu.progress.problem(name + " is still being built: try again later")
	} else if err != nil {
		j.mu.progress.problem(fmt.Sprintf("the entries of %s: %v", name, err))
	}
	j.mu.progress.Ended = true
}

package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/antientropy"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// maxMissingRows bounds the rows without an entry that a verification names.
const maxMissingRows = 1000

// globalsNamed returns the global indexes that the repair of a name checks: the one of that name, or all of a table
// that are built.
func globalsNamed(t *schema.Table, name string) []*schema.Index {
	return slices.DeleteFunc(t.Indexes.Global(), func(x *schema.Index) bool { return name != x.Name && (name != t.Name || x.Building) })
}

// repairGlobals compares the replicas of a table and of its global indexes, and then the entries with the rows.
func (a *API) repairGlobals(ctx context.Context, t *schema.Table, indexes []*schema.Index, verify bool, report func(api.RepairProgress)) error {
	rows, err := a.Repairer.Repair(ctx, a.NewID(), t.Storage, verify, func(p *antientropy.Progress) {
		if !p.Ended {
			report(a.progressOf(t, p))
		}
	})
	if err != nil {
		return err
	}
	out := a.progressOf(t, rows)
	out.Entries = &api.RepairEntries{}
	working := func() { // lines show the client that work goes on, and the node that the client has left
		counts := *out.Entries
		counts.Rows = nil
		report(api.RepairProgress{Ranges: out.Ranges, Done: out.Done, Rows: out.Rows, Entries: &counts})
	}
	for _, x := range indexes {
		if err := a.repairGlobal(ctx, t, x, verify, &out, working); err != nil {
			out.Problems = append(out.Problems, fmt.Sprintf("global index %s: %v", x.Name, err))
		}
	}
	out.Ended = true
	report(out)
	return nil
}

func (a *API) repairGlobal(ctx context.Context, t *schema.Table, x *schema.Index, verify bool, out *api.RepairProgress, working func()) error {
	if x.Building {
		return errors.New("it is still being built")
	}
	p, err := a.Repairer.Repair(ctx, a.NewID(), x.Storage, verify, func(*antientropy.Progress) { working() })
	if err != nil {
		return err
	}
	out.Rows, out.Partitions, out.Fetched, out.Pushed = out.Rows+p.Rows, out.Partitions+p.Partitions, out.Fetched+p.Fetched, out.Pushed+p.Pushed
	out.Sent, out.Received, out.Problems = out.Sent+p.Sent, out.Received+p.Received, slices.Concat(out.Problems, p.Problems)
	all, found := vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}, out.Entries
	for scan := a.Entries.ScanEntries(t, x, all); !scan.Done; working() {
		checked, missing, err := scan.Check(ctx, !verify)
		if err != nil {
			return err
		}
		found.Checked += uint64(checked)
		found.Missing += uint64(len(missing))
		for _, at := range missing[:min(len(missing), maxMissingRows-len(found.Rows))] {
			found.Rows = append(found.Rows, api.RepairRow{
				Index: x.Name, Partition: partitionText(t, at.Key), Clustering: clusteringText(t, at.Clustering),
			})
		}
	}
	if !verify {
		removed, err := a.Indexes.SweepNow(ctx, t, x)
		found.Stale += uint64(removed)
		return err
	}
	for scan := a.Entries.ScanEntries(t, x, all); !scan.Done; working() {
		stale, err := scan.CountStale(ctx)
		if err != nil {
			return err
		}
		found.Stale += uint64(stale)
	}
	return nil
}

package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file archives the end of the change logs that a DROP or cdc = false has deleted, from the nodes' snapshots of them
// (snapshot/logs.go). The logs of one statement become one run, with the time and the schema from just before it.

// nodesAtOnce is how many nodes are asked for their snapshots at a time.
var nodesAtOnce = sizes.Vary("backup.nodesAtOnce", 16, 1)

// keptLogs is one node's snapshot of deleted logs.
type keptLogs struct {
	*liveLogs
	node  remote.Node
	name  string
	taken int64
}

// listKeptLogs returns a node's snapshots of deleted logs that wanted accepts.
func listKeptLogs(ctx context.Context, n remote.Node, wanted func(log uint32) bool) (list []keptLogs, _ error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	has, err := remote.Get[api.Snapshots](ctx, n, "/v1/snapshots")
	if err != nil {
		return nil, err
	}
	for _, s := range slices.DeleteFunc(has.Snapshots, func(s snapshot.Snapshot) bool { return !slices.ContainsFunc(s.Logs, wanted) }) {
		logs, failed := askLogs(ctx, n, url.Values{"snapshot": {s.Name}})
		if err = errors.Join(err, failed); failed == nil {
			list = append(list, keptLogs{logs, n, s.Name, s.Taken.UnixMicro()})
		}
	}
	return list, err
}

// addDeleted adds a run for each statement that has deleted logs, unless the archive has their ends. It returns the
// tables of all deleted logs that the node keeps.
func (a *archiving) addDeleted(ctx context.Context) (tables []*schema.Table, err error) {
	own, err := listKeptLogs(ctx, a.node, func(uint32) bool { return true })
	for _, kept := range own {
		for _, l := range kept.logs {
			tables = append(tables, l.table)
		}
		if failed := a.addKept(ctx, kept); failed != nil {
			err = errors.Join(err, fmt.Errorf("the deleted change logs in snapshot %s were not archived: %w", kept.name, failed))
		}
	}
	return tables, err
}

func (a *archiving) addKept(ctx context.Context, own keptLogs) error {
	names, err := a.store.List(ctx, "logs")
	if err != nil {
		return err
	}
	last := runID(own.taken + schema.ClockMargin.Microseconds()) // no later run has these logs
	earlier := slices.DeleteFunc(runIDs(names), func(id string) bool { return id > last })
	end := &archiving{node: a.node, store: a.store, partial: a.partial, meter: a.meter, earlier: earlier}
	previous, err := end.previous(ctx, own.liveLogs)
	if err != nil {
		return err
	}
	wanted, err := a.unfinished(ctx, own, previous)
	if err != nil || len(wanted) == 0 {
		return err
	}
	if err := a.checkKey(own.liveLogs); err != nil {
		return err
	}
	copies, unreached := fromAllNodes(ctx, own, wanted)
	logs := joinKeptLogs(copies, wanted)
	for names[runName(runID(logs.Time))] != 0 && !endsAt(previous, logs.Time) { // the logs of another statement have that time
		logs.Time--
	}
	logs.logs = slices.DeleteFunc(logs.logs, func(l liveLog) bool {
		before := previous[logID(l.table)]
		return before != nil && before.Time >= logs.Time || l.table.Log.Began > logs.Time
	})
	if unreached != nil {
		a.notes = append(a.notes, fmt.Sprintf("The next run reads snapshot %s again, because a node may have later changes: %v.", own.name, unreached))
	}
	if len(logs.logs) == 0 {
		return nil
	}
	for i := 0; i < len(logs.logs) && unreached == nil; i++ {
		logs.logs[i].deleted = slices.MinFunc(copies, func(a, b keptLogs) int { return cmp.Compare(a.taken, b.taken) }).taken
	}
	if err := end.add(ctx, logs); err != nil {
		return err
	}
	for _, l := range logs.logs {
		if end.run.segment(logID(l.table)) != nil {
			a.notes = append(a.notes, fmt.Sprintf("The change log of %s was deleted, and is archived up to %s.", l.table.FullName(), timeText(logs.Time)))
		}
	}
	a.bytes += end.bytes
	return errors.Join(end.failures...)
}

func endsAt(runs map[string]*run, at int64) bool {
	for _, r := range runs {
		if r.Time == at {
			return true
		}
	}
	return false
}

// unfinished returns the deleted logs that a restore could use, and whose ends the archive lacks.
func (a *archiving) unfinished(ctx context.Context, own keptLogs, previous map[string]*run) (wanted []uint32, _ error) {
	backups, err := ids(ctx, a.store)
	if err != nil {
		return nil, err
	}
	follows := len(backups) > 0 && (&manifest{ID: backups[0]}).time() < own.taken
	for _, l := range own.logs {
		t, r := l.table, previous[logID(l.table)]
		if r != nil && r.segment(logID(t)).Deleted == 0 || r == nil && follows && createdWithLog(t) && a.coversIn(own.catalog, t) {
			wanted = append(wanted, uint32(t.Log.Storage))
		}
	}
	if len(wanted) > len(previous) { // no run has shown that the destination is this cluster's
		_, err = newestBases(ctx, a.store, own.liveLogs)
	}
	return wanted, err
}

func (a *archiving) covers(t *schema.Table) bool {
	return slices.ContainsFunc(orEverything(a.tables), func(name string) bool { return isNamed(t, name) })
}

// coversIn is covers, but also for the companion of a table that is named, and for all schemas of a database.
func (a *archiving) coversIn(c *schema.Catalog, t *schema.Table) bool {
	owner := c.Keyspaces[t.Keyspace].Owner(t)
	return a.covers(t) || owner != nil && a.covers(owner) || slices.Contains(a.tables, c.Keyspaces[t.Keyspace].Principal())
}

// fromAllNodes returns the snapshots that have some logs, and why there may be more.
func fromAllNodes(ctx context.Context, own keptLogs, logs []uint32) (copies []keptLogs, unreached error) {
	copies = []keptLogs{own}
	ring, unreached := remote.Get[api.Status](ctx, own.node, "/v1/ring")
	var mu sync.Mutex
	var all errgroup.Group
	all.SetLimit(nodesAtOnce)
	for _, m := range ring.Nodes {
		if m.HostID == ring.Self || m.State == "removing" {
			continue
		}
		all.Go(func() error {
			list, err := []keptLogs(nil), fmt.Errorf("%s is down", m.Address)
			if m.State != "down" {
				list, err = listKeptLogs(ctx, own.node.Member(&ring, &m), func(log uint32) bool { return slices.Contains(logs, log) })
			}
			mu.Lock()
			defer mu.Unlock()
			copies = append(copies, list...)
			return err
		})
	}
	return copies, cmp.Or(unreached, all.Wait())
}

// joinKeptLogs returns some logs as the nodes have them together: each stream up to its highest watermark, under the
// newest schema. A node that was behind has an older one.
func joinKeptLogs(copies []keptLogs, wanted []uint32) *liveLogs {
	newest := slices.MaxFunc(copies, func(a, b keptLogs) int { return cmp.Compare(a.catalog.Epoch, b.catalog.Epoch) })
	joined := &liveLogs{LogHeads: newest.LogHeads, catalog: newest.catalog}
	joined.Time = math.MaxInt64
	for _, l := range newest.logs {
		if !slices.Contains(wanted, uint32(l.table.Log.Storage)) {
			continue
		}
		l.heads, l.watermarks = slices.Clone(l.heads), slices.Clone(l.watermarks)
		sources := make([][]batchSource, len(l.heads))
		for _, kept := range copies {
			other := kept.find(logID(l.table))
			for i := 0; other != nil && i < len(other.heads); i++ {
				if other.watermarks[i] > l.watermarks[i] || other.heads[i].Last.Compare(l.heads[i].Last) > 0 {
					l.heads[i], l.watermarks[i] = other.heads[i], other.watermarks[i]
				}
				if other.heads[i] != (changes.Link{}) {
					sources[i] = append(sources[i], batchesOf(kept.node, l.table.Log, kept.name))
				}
			}
		}
		l.batches = func(ctx context.Context, stream int, after changes.Link) (api.LogBatches, error) {
			return mergeBatches(ctx, sources[stream], stream, after)
		}
		joined.logs, joined.Time = append(joined.logs, l), min(joined.Time, slices.Min(l.watermarks))
	}
	return joined
}

// mergeBatches returns the next batches that any replica has, as far as all their pages reach.
func mergeBatches(ctx context.Context, replicas []batchSource, stream int, after changes.Link) (merged api.LogBatches, _ error) {
	var through *changes.Position
	keys := map[string]changes.Position{}
	for _, source := range replicas {
		page, err := source(ctx, stream, after)
		if err != nil {
			return merged, err
		}
		var key changes.Link
		for _, b := range page.Batches {
			if key, err = changes.ParseLink(b.Key); err != nil {
				return merged, err
			}
			keys[b.Key] = key.Last
		}
		if len(page.Batches) > 0 && (through == nil || key.Last.Compare(*through) < 0) {
			through = &key.Last
		}
		merged.Batches, merged.Trimmed = append(merged.Batches, page.Batches...), max(merged.Trimmed, page.Trimmed)
	}
	merged.Batches = slices.DeleteFunc(merged.Batches, func(b api.LogBatch) bool { return keys[b.Key].Compare(*through) > 0 })
	slices.SortStableFunc(merged.Batches, func(a, b api.LogBatch) int { return keys[a.Key].Compare(keys[b.Key]) })
	merged.Batches = slices.CompactFunc(merged.Batches, func(a, b api.LogBatch) bool { return bytes.Equal(a.Bytes, b.Bytes) })
	return merged, nil
}

// deletedBy reports whether a table's log is known to have been deleted by a time. The log existed at the time of
// its last run, even if the node that recorded the deletion had a clock that was behind the log's timestamps.
func (a *archive) deletedBy(t *schema.Table, at int64) bool {
	log := logID(t)
	return log != "" && slices.ContainsFunc(a.runs, func(r *run) bool {
		s := r.segment(log)
		return s != nil && s.Deleted != 0 && s.Deleted <= at && r.Time < at
	})
}

package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file deals with what has happened since a backup: tombstones were purged, and points and items have expired.

// noteAge records the time of snapshots that the nodes had before the backup, which then has no scope.
func (m *manifest) noteAge(snapshots []snapshot.Snapshot) {
	for _, s := range snapshots {
		if m.Scope == nil && (m.Snapshot.IsZero() || s.Taken.Before(m.Snapshot)) {
			m.Snapshot = s.Taken
		}
	}
}

// timeOf returns the time as of which a table is restored.
func (r *restoring) timeOf(from *schema.Table) time.Time {
	if r.past != nil && r.past.logs[from] != nil {
		return time.UnixMicro(r.past.at)
	}
	return time.UnixMicro(r.originOf(from).time())
}

// liveState returns what a node knows beside its catalog.
func (r *restoring) liveState(ctx context.Context) (api.StoredCatalog, error) {
	return remote.Get[api.StoredCatalog](ctx, r.node, "/v1/restore/catalog?grants=true")
}

// warnOfPurges precedes a merge into tables that may have purged tombstones which are newer than the backup.
func (r *restoring) warnOfPurges(ctx context.Context) error {
	tables := slices.DeleteFunc(slices.Clone(r.tables), func(from *schema.Table) bool {
		to := r.targets[from]
		if to.incomplete || from.Series != nil { // a series table refuses such a merge
			return true
		}
		live, _ := r.asked.live.Table(to.keyspace, to.name)
		return !to.mayHide && (live.ID != from.ID || live.Storage != from.Storage) // it is new or truncated, and empty
	})
	if len(tables) == 0 {
		return nil
	}
	live, err := r.liveState(ctx)
	if err != nil {
		return err
	}
	var names []string
	for _, from := range tables {
		if name := r.targets[from].stored(); live.Purged[name] > r.timeOf(from).UnixMicro() {
			names = append(names, name)
		}
	}
	if names == nil {
		return nil
	}
	warning := fmt.Sprintf("Warning: the merge can bring back deleted rows of %s, because the backup is older than the last "+
		"purge of tombstones. To choose the rows yourself, restore with --as instead.", strings.Join(names, ", "))
	if r.confirm != nil && !r.confirm(warning) {
		return errors.New("nothing was written; to merge all the same, pass --yes")
	}
	r.notes = append(r.notes, warning)
	return nil
}

// noteExpiredPoints names the series tables that no longer keep all windows that the backup kept.
func (r *restoring) noteExpiredPoints(now time.Time) {
	for _, from := range r.tables {
		to := r.targets[from]
		live, _ := r.outcome.Table(to.keyspace, to.name)
		if from.Series == nil || live.Series == nil {
			continue
		}
		had, _ := from.Series.PointRange(r.timeOf(from))
		if keeps, _ := live.Series.PointRange(now); keeps > had {
			r.notes = append(r.notes, fmt.Sprintf("The backup's points before %s expire in %s. To keep them, create a table "+
				"with a longer 'keep', and restore into it with --merge and --as.", timeText(live.Series.TimeOf(keeps).UnixMicro()), to))
		}
	}
}

// withoutItemTTL returns a table's option dynamodb with the TTL disabled, and whether the TTL was enabled.
func withoutItemTTL(t *schema.Table) (option string, enabled bool) {
	var members map[string]json.RawMessage
	if json.Unmarshal([]byte(t.Options.Option(schema.OptionDynamoDB)), &members) != nil || members["ttl"] == nil {
		return "", false
	}
	delete(members, "ttl")
	text, _ := json.Marshal(members) // they were just decoded
	return string(text), true
}

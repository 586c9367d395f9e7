package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// snapshotAttempts bounds how often a backup begins. The spans of ordered tables change the ring without an operator.
const snapshotAttempts = 4

var errRingChanged = errors.New("the ring or the set of tables changed while the nodes took their snapshots; try again")

// isRingChange reports whether the backup or a node has noticed a change of the ring.
func isRingChange(err error) bool {
	if refusal, ok := errors.AsType[*remote.Refusal](err); ok && refusal.Reason == dberr.RingChangedName {
		return true
	}
	return errors.Is(err, errRingChanged)
}

// run takes the backup. It begins again if the ring changes while the nodes take their snapshots, or if
// a datacenter on standby may have made it fail, or if a snapshot has expired, or without a node that cannot take its snapshot.
func (t *taking) run(ctx context.Context) (m *manifest, err error) {
	given := t.snapshot
	for i := 0; i < snapshotAttempts; i++ {
		t.snapshot, t.last = given, given != "" || i == snapshotAttempts-1
		m, err = t.attempt(ctx)
		if err != nil && ctx.Err() == nil && t.excludeAllStandby(ctx, err) {
			continue
		}
		if err == nil || ctx.Err() != nil {
			break
		}
		passing := isRingChange(err) || errors.Is(err, errUncut) || errors.Is(err, errRestoreEnded) ||
			errors.Is(err, errSnapshotGone)
		if f, ok := errors.AsType[*nodeFailure](err); ok && !passing && t.leftOut[f.address] == "" && t.mayLeaveOut(f) {
			t.leaveOut(f.address, f)
			i-- // the number of nodes bounds these attempts
			continue
		}
		if given != "" || !passing {
			break
		}
		if errors.Is(err, errMigrated) && clock.Sleep(ctx, time.Second<<(2*i)) != nil { // migrations come in runs
			break
		}
	}
	return m, err
}

// hasReplicasOf reports whether some tables have the same replicas in another state as in the backup's. The spans of
// other tables may have changed the ring. A backup of moved ranges is of one change of the ring.
func (m *manifest) hasReplicasOf(other *metalog.State, names []string) bool {
	if other.RingEpoch == m.state.RingEpoch {
		return true
	}
	tables, err := other.Catalog.TablesNamed(names)
	if err != nil || m.Moved {
		return false
	}
	same := func(a, b vnodes.RangeReplicas) bool {
		return a.Range.Covers(b.Range) && b.Range.Covers(a.Range) && !a.Replicas.Moving() && !b.Replicas.Moving() &&
			slices.EqualFunc(a.Replicas.Old, b.Replicas.Old, func(a, b *vnodes.Node) bool { return a.ID == b.ID })
	}
	return !slices.ContainsFunc(tables, func(t *schema.Table) bool {
		own, ok := m.state.Catalog.Table(t.Keyspace, t.Name)
		return !ok || own.Storage != t.Storage || !slices.EqualFunc(rangesOf(m.state, own), rangesOf(other, t), same)
	})
}

func rangesOf(st *metalog.State, t *schema.Table) []vnodes.RangeReplicas {
	return st.Ring.Place(st.Catalog.ReplicationOf(t, st.Ring)).Ranges()
}

// checkOrdering refuses a target whose keys are encoded otherwise than those of the backup.
func checkOrdering(from, to *schema.Table) error {
	was, is := from.Options.Option(schema.OptionOrdered), to.Options.Option(schema.OptionOrdered)
	if was == is {
		return nil
	}
	return fmt.Errorf("%s has ordered = %s, but in the backup it has ordered = %s: restore into a new table with --as, "+
		"and copy its rows with INSERT INTO … SELECT", to.FullName(), is, was)
}

// splitAhead gives each new ordered table the spans that it had, so that its rows are spread as they arrive.
func (r *restoring) splitAhead(ctx context.Context) {
	for _, from := range r.tables {
		to, splits := r.targets[from], from.State().Splits
		if to.existed || splits == nil {
			continue
		}
		var ask api.SplitRequest
		for _, at := range splits {
			ask.At = append(ask.At, at.String())
		}
		path := "/v1/spans/" + url.PathEscape(to.keyspace) + "/" + url.PathEscape(to.name) + "/split"
		body, _ := json.Marshal(ask) // strings
		if err := r.node.Call(ctx, http.MethodPost, path, body, new(api.RingPlan)); err != nil {
			r.notes = append(r.notes, fmt.Sprintf("%s could not be split in advance, so it splits as it grows: %v.", to, err))
		}
	}
}

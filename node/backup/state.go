package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file restores the state of a table that is neither in its rows nor in its CREATE TABLE.

// hasRollups reports whether some points of a table are left only as rollups. Queries read those before its cut-off.
func hasRollups(t *schema.Table) bool { return t.State().OldestWindow != nil }

// takesCutoff reports whether the backup's cut-off hides no point that only the target has, or that it would accept.
func (t *target) takesCutoff(from *schema.Table, live *schema.Catalog) bool {
	if t.incomplete {
		return true
	}
	table, _ := live.Table(t.keyspace, t.name)
	s := table.Series
	return !t.mayHide && s != nil && s.Window == from.Series.Window && s.Due(time.Now()) >= from.Series.Oldest
}

// restoreState follows the rows, and precedes the end of the restore, after which retention would set another cut-off.
func (r *restoring) restoreState(ctx context.Context) error {
	for _, from := range r.tables {
		to := r.targets[from]
		if hasRollups(from) && to.takesCutoff(from, r.asked.live) {
			err := r.setState(ctx, to, api.TableState{OldestWindow: from.State().OldestWindow})
			if err != nil {
				return fmt.Errorf("setting the retention cut-off of %s: %w", to, err)
			}
		}
		if to.incomplete && from.Has(schema.TraitRollups) && from.Series.Closed != nil {
			if err := r.setState(ctx, to, api.TableState{ClosedWindow: from.Series.Closed}); err != nil {
				return fmt.Errorf("closing the windows of %s that were expiring: %w", to, err)
			}
		}
		numbered := from
		if live, ok := r.asked.live.Table(to.keyspace, to.name); ok {
			numbered = live
		}
		floors := r.sequenceFloors(from)
		if floors == nil && !slices.ContainsFunc(numbered.Columns, func(c *schema.Column) bool { return isNumbered(numbered, c) }) {
			continue
		}
		err := r.setState(ctx, to, api.TableState{AdvanceSequences: true, Sequences: sequencesOf(from), Floors: floors})
		if err != nil {
			r.missing = append(r.missing, fmt.Sprintf("the advance of the sequences of %s past the restored rows: %v", to, err))
		}
	}
	return nil
}

// withCutoffs is the part of restoreState that changes the catalog, for a plan that is not carried out.
func (p *restorePlan) withCutoffs(c *schema.Catalog) *schema.Catalog {
	for _, from := range p.asked.tables {
		to := p.targets[from]
		if t, ok := c.Table(to.keyspace, to.name); ok && hasRollups(from) {
			if next, _, err := c.Apply(t.Expire(from.Series.Oldest), c.Epoch+1); err == nil { // else the comparison names it
				c = next
			}
		}
	}
	return c
}

// addSequences records the positions of the backup's serial and identity columns. A restore says if it lacks one.
func (t *taking) addSequences(ctx context.Context, m *manifest) {
	if !slices.ContainsFunc(m.listedTables(), func(table *schema.Table) bool { return sequencesOf(table) != nil }) {
		return
	}
	query := url.Values{"table": t.tables, "sequences": {"true"}}
	if stored, err := remote.Get[api.StoredCatalog](ctx, t.node, "/v1/restore/catalog?"+query.Encode()); err == nil {
		m.Sequences = stored.Sequences
	}
}

// sequenceFloors returns the numbers that a table's sequences must not go on below, unless the restored rows have them.
func (r *restoring) sequenceFloors(from *schema.Table) (floors []api.SequenceFloor) {
	if r.past != nil {
		return r.past.floorsOf(from)
	}
	m, home := r.originOf(from), r.asked.keyspaceOf(from).Tables.Get(plan.SequencesTable)
	if home == nil || r.targets[home] != nil || r.forMount || from.Options.IsSequence() {
		return nil
	}
	live, ok := r.asked.live.Table(r.targets[from].keyspace, plan.SequencesTable)
	inherits := ok && live.Storage == home.Storage && live.ID == home.ID // a position outlives its table
	for _, c := range sequence.ColumnsOf(from) {
		switch p := findPosition(m.Sequences, from, c); {
		case p == nil && !inherits:
			r.notes = append(r.notes, fmt.Sprintf("Column %s of %s may repeat the numbers of deleted rows. To prevent that, "+
				"restore %s with it, or use setval.", c.Name, r.targets[from], home.FullName()))
		case p != nil && p.Next != nil:
			floors = append(floors, api.SequenceFloor{Column: c.Name, Next: *p.Next})
		}
	}
	return floors
}

// sequencesOf locates the positions of a table's serial and identity columns. A restored table has other ids.
func sequencesOf(t *schema.Table) (list []api.OriginalSequence) {
	for _, c := range t.Columns {
		if _, ok := plan.SequenceOf(c); ok {
			key := sequence.KeyOf(t, c)
			list = append(list, api.OriginalSequence{
				Column: c.Name, TableID: key.Table[:], Storage: uint64(key.Storage), ColumnID: key.Column,
			})
		}
	}
	return list
}

func isNumbered(t *schema.Table, c *schema.Column) bool {
	_, isSerial := plan.SequenceOf(c)
	_, named := plan.NamedSequenceOf(t, c)
	return isSerial || named != ""
}

func (r *restoring) setState(ctx context.Context, to *target, state api.TableState) error {
	body, _ := json.Marshal(state) // numbers
	return to.post(ctx, r.node, "/state", body, nil)
}

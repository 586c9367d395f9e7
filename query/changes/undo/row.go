package undo

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// undoneRow is one row, or the static columns of a partition. Its methods do no I/O.
type undoneRow struct {
	token           vnodes.Token
	key, clustering []byte // clustering is nil for static columns

	without       row.View // the merge of the steps that are not selected
	current       row.View // the merge of all steps
	before, after row.View // those two, right after the last selected step
	first, last   int64    // the times of the first and the last selected step
	touched       bool     // a step was selected
	truncated     bool     // the table was truncated after that
	refilled      bool     // a selected step was a TRUNCATE
	guarded       string   // why Table.Guard has the row skipped

	cascadedAt []changes.Position // the selected steps, in a search for a cascade

	// What decide has decided.
	fragment row.View // to write; nil: nothing
	action   string
	changed  map[row.ColumnID]bool
	skipped  map[row.ColumnID]bool
	reason   string // why something is skipped; "": nothing is
}

// The values of UndoRow.Action.
const (
	ActionRestore = "restore"
	ActionUpdate  = "update"
	ActionDelete  = "delete"
	ActionSkip    = "skip"
)

const writtenSince = "written or deleted since"

func (u *undoneRow) take(step *changes.Step, s *selection) (err error) {
	purged, fragment := step.Part(u.clustering == nil)
	if u.current, err = purged.Apply(u.current); err == nil {
		u.without, err = purged.Apply(u.without)
	}
	if err != nil || len(fragment) == 0 && !step.Truncates {
		return err
	}
	previous := u.current
	if u.current, err = row.Merge(nil, previous, fragment); step.Truncates {
		u.current = nil
	}
	switch deletes := err == nil && (step.Truncates || fragment.Deletion() != row.NoDeletion); {
	case err != nil:
	case s.hasStep(step, deletes) && (s.trace == nil || s.trace(u, step, previous, deletes)):
		if u.last = step.Time; !u.touched {
			u.first = step.Time
		}
		u.before, u.after, u.touched, u.truncated = u.without, u.current, true, false
		u.refilled = u.refilled || step.Truncates
	case step.Truncates:
		u.without, u.truncated = nil, true
	case s.sql && !inserted(previous) && inserted(u.current): // it is another row, and has nothing of a deleted one
		u.without = u.current
	default:
		u.without, err = row.Merge(nil, u.without, fragment)
	}
	return err
}

// size is the bytes of the row's key and versions.
func (u *undoneRow) size() int {
	return len(u.key) + len(u.clustering) + len(u.before) + len(u.after) + len(u.current)
}

// inserted reports whether a row has the marker of an INSERT, and was not deleted since.
func inserted(v row.View) bool {
	marker, ok := v.Find(row.Marker)
	return ok && marker.WrittenKind() == row.Live && marker.Timestamp > v.Deletion()
}

// cellID names a value, an element of a collection, or the row marker.
type cellID struct {
	column row.ColumnID
	path   string
}

// cells is a row by its cells.
type cells struct {
	live     map[cellID]*row.Cell
	written  map[cellID]int64 // the timestamps of cells and of their tombstones
	cleared  map[row.ColumnID]int64
	deletion int64
}

func cellsOf(t *schema.Table, v row.View, now int64) cells {
	x := t.Hidden().Visible(v).Index()
	all := cells{map[cellID]*row.Cell{}, map[cellID]int64{}, map[row.ColumnID]int64{}, x.Deletion()}
	for i := range x.Len() {
		c := x.At(i)
		id := cellID{c.Column, string(c.Path)}
		switch _, known := t.ColumnByID(c.Column); {
		case !known && c.Column != row.Marker:
		case c.Kind == row.ComplexTombstone:
			all.cleared[c.Column] = c.Timestamp
		case c.LiveAt(now):
			all.live[id], all.written[id] = &c, c.Timestamp
		default:
			all.written[id] = c.Timestamp
		}
	}
	return all
}

// lastWrite returns the timestamp of the last write or deletion of a cell.
func (all *cells) lastWrite(id cellID) int64 {
	last := all.deletion
	if at, ok := all.written[id]; ok {
		last = max(last, at)
	}
	if at, ok := all.cleared[id.column]; ok {
		last = max(last, at)
	}
	return last
}

// same reports whether two live cells, or absent ones, look alike.
func same(a, b *row.Cell) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Expiry == b.Expiry && bytes.Equal(a.Value, b.Value)
}

// sharesIndex reports whether a change of another column writes a column again, with the value that it has.
func sharesIndex(t *schema.Table, id row.ColumnID) bool {
	c, _ := t.ColumnByID(id)
	return slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool {
		return x.Sorted && len(x.SortedBy(t)) > 1 && slices.Contains(x.SortedBy(t), c)
	})
}

// decide works out what to write at a timestamp. Values that have expired by now do not come back.
func (u *undoneRow) decide(access *Access, stamp, now int64) error {
	t := access.Table
	cellsAt := func(v row.View, time int64) cells {
		if u.clustering != nil { // The row of static columns has no missing values.
			v = t.Missing().At(time).Fill(v)
		}
		return cellsOf(t, v, now)
	}
	before, after, current := cellsAt(u.before, u.first), cellsAt(u.after, u.last), cellsAt(u.current, stamp)
	u.fragment, u.action, u.reason = nil, ActionSkip, ""
	u.changed, u.skipped = map[row.ColumnID]bool{}, map[row.ColumnID]bool{}
	var b row.Builder
	ids, result, newest := maps.Clone(before.live), maps.Clone(current.live), stamp
	maps.Copy(ids, after.live)
	for id := range ids {
		old, last := before.live[id], current.lastWrite(id)
		if same(old, after.live[id]) || same(old, current.live[id]) {
			continue
		}
		restated := current.deletion == after.deletion && sharesIndex(t, id.column)
		if u.truncated || last != after.lastWrite(id) && !restated || !same(after.live[id], current.live[id]) {
			u.skipped[id.column], u.reason = true, writtenSince
			continue
		}
		c := row.Cell{Column: id.column, Kind: row.Tombstone, Path: []byte(id.path)}
		if delete(result, id); old != nil {
			c, result[id] = *old, old
		}
		c.Timestamp = max(stamp, last+1) // a client may have dated the change ahead
		u.changed[id.column], newest = true, max(newest, c.Timestamp)
		b.Add(c)
	}
	switch {
	case len(u.changed) == 0:
		return nil
	case u.guarded != "":
		u.skip(u.guarded)
		return nil
	case dialect.StrictWrites.On(t) && (len(before.live) == 0) != (len(after.live) == 0) && (u.reason != "" || !maps.EqualFunc(after.live, current.live, same)):
		u.skip(writtenSince) // in SQL, a row that was inserted again is another row
		return nil
	case len(result) == 0:
		if u.action = ActionDelete; u.clustering != nil {
			b.Delete(newest)
		}
	case len(current.live) == 0:
		if u.action = ActionRestore; u.before.Spelling() != nil {
			b.Add(row.SpellingCell(u.before.Spelling(), newest))
		}
		if err := u.fillRequired(access, &b, result, newest); err != nil {
			return err
		}
	default:
		u.action = ActionUpdate
	}
	if u.fragment = b.Append(nil); u.action == ActionRestore && u.clustering != nil {
		u.fragment = t.Missing().Unset(u.fragment)
	}
	return u.check(access, now)
}

// fillRequired gives a restored row the defaults of the NOT NULL columns that it lacks, as ADD COLUMN gave the other rows.
func (u *undoneRow) fillRequired(access *Access, b *row.Builder, has map[cellID]*row.Cell, stamp int64) error {
	marker := has[cellID{column: row.Marker}]
	if marker == nil {
		return nil
	}
	for _, c := range access.Table.Regulars {
		if !c.NotNull() || c.Type.IsMultiCell() || has[cellID{column: c.ID}] != nil || u.skipped[c.ID] {
			continue
		}
		value, err := access.Default(access.Table, c)
		if err != nil {
			return fmt.Errorf("the default of column %s: %w", c.Name, err)
		}
		if value != nil {
			b.Add(row.Cell{Column: c.ID, Kind: row.Live, Timestamp: stamp, Expiry: marker.Expiry, TTL: marker.TTL, Value: value})
			u.changed[c.ID] = true
		}
	}
	return nil
}

// skip leaves the whole row as it is.
func (u *undoneRow) skip(reason string) {
	maps.Copy(u.skipped, u.changed)
	u.fragment, u.action, u.changed, u.reason = nil, ActionSkip, nil, reason
}

// check skips the row if it would violate a constraint, which may be younger than its values.
func (u *undoneRow) check(access *Access, now int64) error {
	if len(access.Checks) == 0 || u.action == ActionDelete {
		return nil
	}
	r, err := u.undone(access.Table, now)
	if err != nil {
		return err
	}
	written := func(c *schema.Column) bool {
		return c.Kind >= schema.Static && u.changed[c.ID] || c.Kind != schema.Static && u.changed[row.Marker]
	}
	if k := constraints.FirstViolated(access.Checks, &r, written); k != nil {
		u.skip(fmt.Sprintf("column %s would not satisfy CHECK %s", k.Column.Name, k.Text))
	}
	return nil
}

// undone returns the row with the fragment written.
func (u *undoneRow) undone(t *schema.Table, now int64) (plan.Row, error) {
	merged, err := row.Merge(nil, u.current, u.fragment)
	if err != nil {
		return plan.Row{}, err
	}
	return rowOf(t, u.key, u.clustering, merged, now)
}

func rowOf(t *schema.Table, key, clustering []byte, v row.View, now int64) (r plan.Row, err error) {
	r, v = plan.Row{Table: t, Key: key, Now: now}, t.Hidden().Visible(v)
	if r.KeyValues, err = t.SplitPartitionKey(nil, key); err != nil || clustering == nil {
		r.Static = v.Index()
		return r, err
	}
	r.Cells = v.Index()
	if r.Clustering, err = t.SplitClustering(nil, clustering); err == nil {
		t.Respell(r.Clustering, v)
	}
	return r, err
}

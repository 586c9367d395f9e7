package undo

import (
	"cmp"
	"encoding/json"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// UndoRow is a row that is undone or skipped. Its objects have columns by name, with the role's masks.
type UndoRow struct {
	Action  string          `json:"action" enum:"restore,update,delete,skip"`
	Key     json.RawMessage `json:"key" doc:"the primary key; for static columns, the partition key"`
	Before  json.RawMessage `json:"before,omitempty" doc:"the columns that the undo changes, as they were without it"`
	After   json.RawMessage `json:"after,omitempty" doc:"those columns after the undo"`
	Skipped []string        `json:"skipped,omitempty" doc:"columns that are not undone, or only some of whose elements are"`
	Reason  string          `json:"reason,omitempty" doc:"why the row or these columns are skipped"`
}

// object returns some columns of a row as the role may see them.
func (a *Access) object(r plan.Row, wanted func(*schema.Column) bool) (json.RawMessage, error) {
	text, env := []byte{'{'}, plan.Env{Row: r}
	for i, c := range a.Table.Columns {
		if !wanted(c) {
			continue
		}
		if len(text) > 1 {
			text = append(text, ',')
		}
		text = append(types.AppendJSONString(text, []byte(c.Name)), ':')
		if mask := a.Masks[c.Name]; mask == nil {
			text = c.Type.AppendClientJSON(text, env.Row.Value(i, c))
		} else if value, err := mask.Eval(&env); err == nil {
			text = mask.Type.AppendClientJSON(text, value)
		} else {
			return nil, err
		}
	}
	return append(text, '}'), nil
}

func (a *Access) key(r plan.Row) (json.RawMessage, error) {
	return a.object(r, func(c *schema.Column) bool {
		return c.Kind == schema.PartitionKey || c.Kind == schema.Clustering && r.Clustering != nil
	})
}

// report counts and shows a row.
func (r *run) report(u *undoneRow) error {
	if u.fragment == nil && u.reason == "" {
		return nil
	}
	if r.cause != nil && u.fragment != nil {
		r.cause.found(u)
	}
	t, now := r.access.Table, r.Executor.Cluster().Seconds()
	before, err := rowOf(t, u.key, u.clustering, u.current, now)
	after, errAfter := u.undone(t, now)
	if err = cmp.Or(err, errAfter); err != nil {
		return err
	}
	shown := &UndoRow{Action: u.action, Reason: u.reason}
	changed := func(c *schema.Column) bool { return c.Kind >= schema.Static && u.changed[c.ID] }
	shown.Key, err = r.access.key(after)
	if err == nil && (u.action == ActionUpdate || u.action == ActionDelete) {
		shown.Before, err = r.access.object(before, changed)
	}
	if err == nil && (u.action == ActionUpdate || u.action == ActionRestore) {
		shown.After, err = r.access.object(after, changed)
	}
	if err != nil {
		return err
	}
	for _, c := range t.Columns {
		if c.Kind >= schema.Static && u.skipped[c.ID] {
			shown.Skipped = append(shown.Skipped, c.Name)
		}
	}
	r.summary.count(shown)
	return r.emit(&UndoLine{Row: shown})
}

func (s *UndoSummary) count(r *UndoRow) {
	switch r.Action {
	case ActionRestore:
		s.Restored++
	case ActionUpdate:
		s.Updated++
	case ActionDelete:
		s.Deleted++
	}
	if r.Reason != "" {
		s.Skipped++
	}
}

package admin

import (
	"encoding/json"
	"net/http"
	"slices"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// maxStateBody bounds an api.TableState.
const maxStateBody = 1 << 20

// restoreState sets what a restored table has beside its rows and its definition. Repeating it does no harm.
func (a *API) restoreState(r *http.Request) (httpapi.Health, error) {
	t, err := restoredTable(a.Cluster.Catalog(), r)
	if err != nil {
		return wellDone, err
	}
	var state api.TableState
	if err := json.NewDecoder(http.MaxBytesReader(nil, r.Body, maxStateBody)).Decode(&state); err != nil {
		return wellDone, wire.Errorf(wire.CodeInvalid, "invalid table state: %v", err)
	}
	raise := func(field string, window *int64, change func(int64) *schema.Change) error {
		if window == nil {
			return nil
		}
		if t.Series == nil || *window > t.Series.WindowOf(t.Series.TickOf(a.Wall())) {
			return wire.Errorf(wire.CodeInvalid, "%s requires a series table and a window that has begun", field)
		}
		_, _, err := a.Executor().Cluster().ChangeSchema(r.Context(), change(*window))
		return err
	}
	if err := raise("oldest_window", state.OldestWindow, t.Expire); err != nil {
		return wellDone, err
	}
	closing := func(window int64) *schema.Change { return t.Expire(window).Closing() }
	if err := raise("closed_window", state.ClosedWindow, closing); err != nil {
		return wellDone, err
	}
	if !state.AdvanceSequences {
		return wellDone, nil
	}
	for _, q := range state.Sequences {
		original := sequence.Key{Storage: row.StorageID(q.Storage), Column: q.ColumnID}
		copy(original.Table[:], q.TableID)
		if c, ok := t.Column(q.Column); ok {
			if err := a.Executor().Sequences().Inherit(r.Context(), t, c, original); err != nil {
				return wellDone, err
			}
		}
	}
	for _, floor := range state.Floors {
		if c, _ := t.Column(floor.Column); slices.Contains(sequence.ColumnsOf(t), c) {
			if err := a.Executor().Sequences().Raise(r.Context(), t, c, floor.Next); err != nil {
				return wellDone, err
			}
		}
	}
	return wellDone, a.Executor().Sequences().Advance(r.Context(), t)
}

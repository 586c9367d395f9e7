package admin

import (
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// maxStateBody bounds an api.TableState.
const maxStateBody = 4 << 10

// restoreState sets what a restored table has beside its rows and its definition. Repeating it does no harm.
func (a *API) restoreState(r *http.Request) (httpapi.Health, error) {
	t, ok := a.Cluster.Catalog().Table(r.PathValue("keyspace"), r.PathValue("table"))
	if !ok {
		return wellDone, fmt.Errorf("%s.%s: %w", r.PathValue("keyspace"), r.PathValue("table"), schema.ErrNoTable)
	}
	var state api.TableState
	if err := json.NewDecoder(http.MaxBytesReader(nil, r.Body, maxStateBody)).Decode(&state); err != nil {
		return wellDone, wire.Errorf(wire.CodeInvalid, "invalid table state: %v", err)
	}
	if oldest := state.OldestWindow; oldest != nil {
		if t.Series == nil || *oldest > t.Series.WindowOf(t.Series.TickOf(a.Wall())) {
			return wellDone, wire.Errorf(wire.CodeInvalid, "oldest_window requires a series table and a window that has begun")
		}
		if _, _, err := a.Executor().Cluster().ChangeSchema(r.Context(), t.Expire(*oldest)); err != nil {
			return wellDone, err
		}
	}
	if state.AdvanceSequences {
		return wellDone, a.Executor().AdvanceSequences(r.Context(), t)
	}
	return wellDone, nil
}

package shell

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// errScriptEnded is the error of a statement before which dropSession has ended the script.
var errScriptEnded = errors.New("not run, because the script has lost its session")

// turnedAway reports whether a node has refused a request without running it, so that another node should get it.
func turnedAway(err error) bool {
	e, ok := errors.AsType[*wire.Error](err)
	return ok && e.Code == wire.CodeBootstrapping
}

// restoreSettings gives a new connection the settings of the session that it replaces.
func (q *sqlSession) restoreSettings(ctx context.Context, conn session, p *wire.Params) error {
	if q.settings == "" {
		return nil
	}
	var values map[string]string
	if err := json.Unmarshal([]byte(q.settings), &values); err != nil {
		return fmt.Errorf("cannot restore the session's settings: %w", err)
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		set := fmt.Sprintf("SELECT set_config(%s, %s, false)", types.QuoteString(name), types.QuoteString(values[name]))
		res, err := conn.Query(ctx, set, p)
		if err != nil {
			return fmt.Errorf("cannot restore the setting %s in a new session: %w", printable(name), err)
		}
		q.keyspace = string(res.Payload[wire.PayloadKeyspace])
	}
	return nil
}

package query

import (
	"context"
	"fmt"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// keepViews runs before a schema change. It rewrites the SQL views in which a name would get another meaning, and
// returns the warnings about views. The rewritten views mean the same, so this requires no permission, and it does no
// harm if the change then fails.
func (e *Engine) keepViews(ctx context.Context, change *schema.Change, p *Params) (warnings []string, err error) {
	s := e.exec.Schema()
	pins, err := sql.PinViewsBefore(change, s)
	if err != nil {
		return nil, err
	}
	for _, pin := range pins {
		rewrite := &plan.Plan{Body: &plan.Change{Change: pin}, Kind: "CREATE VIEW"}
		if _, err := e.exec.Run(ctx, rewrite, &Params{Level: p.Level, Timestamp: p.Timestamp}); err != nil {
			return nil, err
		}
		warnings = append(warnings, fmt.Sprintf("The query of view %s.%s was rewritten with qualified names, "+
			"so that it reads the same columns as before", pin.Keyspace, pin.Name))
	}
	return append(warnings, sql.FieldRenameWarnings(change, s)...), nil
}

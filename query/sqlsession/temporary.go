package sqlsession

import (
	"context"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A session's temporary tables are ordinary ones in a keyspace of its own, which draft.Keeper drops when the session ends.

// discardTemporary drops the connection's temporary tables, views and sequences in its transaction.
func (c *Connection) discardTemporary(ctx context.Context) error {
	c.data.Block, c.data.Alone, c.data.Last = c.block.explicit, false, false
	k, ok := c.data.Engine(c.engine).Catalog().Keyspace(c.session.Settings.Temporary)
	if !ok {
		return nil
	}
	var drops []string
	for _, view := range slices.Sorted(maps.Keys(k.SQLViews)) {
		drops = append(drops, dropTemporary("VIEW", view))
	}
	for _, t := range k.Tables.Sorted() {
		kind := "TABLE"
		if t.Options.IsSequence() {
			kind = "SEQUENCE"
		}
		drops = append(drops, dropTemporary(kind, t.Name))
	}
	return runAsSQL(ctx, c.engine, &c.session, c.level, drops)
}

// dropShortLived drops the tables with ON COMMIT DROP.
func (t *Transaction) dropShortLived(ctx context.Context, e Engine, s *Session, level consistency.Level) error {
	if t.shortLived == nil {
		return nil
	}
	k, ok := t.Engine(e).Catalog().Keyspace(s.Settings.Temporary)
	if !ok {
		return nil
	}
	var drops []string
	for _, table := range k.Tables.Sorted() {
		if slices.Contains(t.shortLived, table.ID) {
			drops = append(drops, dropTemporary("TABLE", table.Name))
		}
	}
	return runAsSQL(ctx, e, s, level, drops)
}

func dropTemporary(kind, name string) string {
	return "DROP " + kind + " IF EXISTS " + dbname.Temporary + "." + schema.QuoteSQL(name) + " CASCADE"
}

func runAsSQL(ctx context.Context, e Engine, s *Session, level consistency.Level, statements []string) error {
	own := *s
	own.Language = dialect.SQL
	for _, text := range statements {
		if _, err := e.Query(ctx, &own, text, &exec.Params{Level: level, Timestamp: exec.NoTimestamp}); err != nil {
			return err
		}
	}
	return nil
}

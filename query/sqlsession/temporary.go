package sqlsession

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A session's temporary tables are ordinary ones in a keyspace of its own, which draft.Keeper drops when the session ends.

// discardTemporary drops the connection's temporary tables in its transaction.
func (c *Connection) discardTemporary(ctx context.Context) error {
	c.data.Block, c.data.Alone = c.block.explicit, false
	return c.data.dropTemporary(ctx, c.engine, &c.session, c.level, func(*schema.Table) bool { return true })
}

// dropShortLived drops the tables with ON COMMIT DROP.
func (t *Transaction) dropShortLived(ctx context.Context, e Engine, s *Session, level consistency.Level) error {
	ids := t.shortLived
	if ids == nil {
		return nil
	}
	return t.dropTemporary(ctx, e, s, level, func(t *schema.Table) bool { return slices.Contains(ids, t.ID) })
}

func (t *Transaction) dropTemporary(
	ctx context.Context, e Engine, s *Session, level consistency.Level, which func(*schema.Table) bool,
) error {
	k, ok := t.Engine(e).Catalog().Keyspace(s.Settings.Temporary)
	if !ok {
		return nil
	}
	own := *s
	own.Language = dialect.SQL
	for _, t := range k.Tables.Sorted() {
		if !which(t) {
			continue
		}
		drop := "DROP TABLE IF EXISTS " + dbname.Temporary + "." + schema.QuoteSQL(t.Name) + " CASCADE"
		if _, err := e.Query(ctx, &own, drop, &exec.Params{Level: level, Timestamp: exec.NoTimestamp}); err != nil {
			return err
		}
	}
	return nil
}

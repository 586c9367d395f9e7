package query

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A session's temporary tables are ordinary ones in a keyspace of its own, which draft.Keeper drops when the session ends.

// DropTemporary drops a session's temporary tables in its transaction.
func (e *Engine) DropTemporary(ctx context.Context, s *Session, level consistency.Level) error {
	return e.dropTemporary(ctx, s, level, func(*schema.Table) bool { return true })
}

// dropShortLived drops the tables with ON COMMIT DROP.
func (e *Engine) dropShortLived(ctx context.Context, s *Session, level consistency.Level) error {
	ids := s.Transaction.shortLived
	if ids == nil {
		return nil
	}
	return e.dropTemporary(ctx, s, level, func(t *schema.Table) bool { return slices.Contains(ids, t.ID) })
}

func (e *Engine) dropTemporary(ctx context.Context, s *Session, level consistency.Level, which func(*schema.Table) bool) error {
	k, ok := e.In(s.Transaction).Catalog().Keyspace(s.Settings.Temporary)
	if !ok {
		return nil
	}
	own := *s
	own.Language = LanguageSQL
	for _, t := range k.Tables.Sorted() {
		if !which(t) {
			continue
		}
		drop := "DROP TABLE IF EXISTS " + dbname.Temporary + "." + schema.QuoteSQL(t.Name) + " CASCADE"
		if _, err := e.Query(ctx, &own, drop, &Params{Level: level, Timestamp: NoTimestamp}); err != nil {
			return err
		}
	}
	return nil
}

package backup

import (
	"slices"

	"github.com/nodedb/nodedb/node/consumer"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// isBookkeeping reports whether nodedb has made a table for its own progress. Older rows do no harm there: a restore
// advances the sequences, a position is not valid in a new log, and an import repeats some work.
func isBookkeeping(t *schema.Table) bool {
	return sequence.HoldsPositions(t) || consumer.HoldsPositions(t) || schema.IsInternalKeyspace(t.Keyspace)
}

// withUnlogged replaces the tables that had no change log at a time by their versions in a backup from before it, which
// are also in unlogged. It does so for bookkeeping, and on request for all tables. Bookkeeping that the backup lacks is
// left out, except for the sequences that the archive has.
func (l *timeline) withUnlogged(at int64, seen []*schema.Table, base *manifest) (tables []*schema.Table, unlogged map[*schema.Table]bool) {
	unlogged = map[*schema.Table]bool{}
	for _, t := range seen {
		switch {
		case t.Log != nil && t.Log.Began <= at, !l.acceptsUnlogged && !isBookkeeping(t):
			tables = append(tables, t)
		case base.held[t.ID] && base.time() <= at && !base.Moved:
			old := *tableWithID(base.state.Catalog, t.ID)
			old.Name = t.Name
			tables, unlogged[&old] = append(tables, &old), true
		case l.hasSequence(t):
			tables, unlogged[t] = append(tables, t), true
		case !isBookkeeping(t):
			tables = append(tables, t)
		}
	}
	return tables, unlogged
}

// unloggedAdvice says how to restore tables that had no change log.
func (l *timeline) unloggedAdvice() string {
	if l.acceptsUnlogged {
		return "No backup from before the time has them and all other tables. Name the other tables, and restore these without --to."
	}
	return "Name the other tables, or pass --unlogged-from-backup to restore these as the last backup before the time has them."
}

// inAnyOf returns whether one of some backups has a table that is not bookkeeping.
func inAnyOf(backups []*manifest) func(*schema.Table) bool {
	return func(t *schema.Table) bool {
		return !isBookkeeping(t) && slices.ContainsFunc(backups, func(m *manifest) bool { return m.held[t.ID] })
	}
}

package admin

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A backup has the rows of the end of its cut, but an earlier schema. A transaction commits its rows before its schema
// changes. So the backup has whole migrations only if none has committed, or begun to commit, during the cut.

// A cut waits this long for a migration to finish its commit, and looks this often.
const migrationPatience, migrationPoll = 25 * time.Second, 10 * time.Millisecond

// cutScope is the databases of a cut's tables, by their principal keyspaces.
type cutScope map[string]bool

func scopeOf(c *schema.Catalog, names []string) cutScope {
	scope := cutScope{}
	for _, t := range tablesToCut(c, names) {
		scope[c.Keyspaces[t.Keyspace].Principal()] = true
	}
	return scope
}

func tablesToCut(c *schema.Catalog, names []string) []*schema.Table {
	tables, _ := c.TablesNamed(names) // taking the snapshots reports a wrong name
	return slices.DeleteFunc(tables, func(t *schema.Table) bool { return !coordinator.CanSnapshot(t) })
}

func (s cutScope) has(k *schema.Keyspace) bool { return k != nil && s[k.Principal()] }

// committing reports whether a transaction may have committed its rows, but not yet its schema changes.
func (s cutScope) committing(c *schema.Catalog) bool {
	return slices.ContainsFunc(c.Drafts(), func(d *schema.Draft) bool {
		changes, err := schema.DecodeChanges(d.Prepared)
		return err != nil || slices.ContainsFunc(changes, func(ch *schema.Change) bool { return s.has(c.Keyspaces[ch.Keyspace]) })
	})
}

// awaitMigrations returns the catalog once no migration of the named tables is committing, or after migrationPatience.
func (a *API) awaitMigrations(ctx context.Context, names []string) *schema.Catalog {
	ctx, cancel := context.WithTimeout(ctx, migrationPatience)
	defer cancel()
	for scope := scopeOf(a.Cluster.Catalog(), names); ; {
		if c := a.Cluster.Catalog(); !scope.committing(c) || clock.Sleep(ctx, migrationPoll) != nil {
			return c
		}
	}
}

// migrated reports whether a migration has committed since an earlier catalog, or is committing.
func (s cutScope) migrated(before, now *schema.Catalog) bool {
	return s.committing(now) || s.differs(before.Public(), now.Public()) || s.differs(now.Public(), before.Public())
}

// differs reports whether one catalog has a definition that another lacks.
func (s cutScope) differs(c, other *schema.Catalog) bool {
	for name, k := range c.Keyspaces {
		if !s.has(k) {
			continue
		}
		same := other.Keyspaces[name]
		if same == nil || !maps.Equal(k.SQLViews, same.SQLViews) || !maps.EqualFunc(k.Enums, same.Enums, slices.Equal) {
			return true
		}
		for t := range k.Tables.All() {
			if !t.Transactional() && !t.Options.IsSequence() || t.Name == plan.SequencesTable {
				continue
			}
			// setval gives a sequence a new epoch.
			if version := same.Tables.Get(t.Name); version == nil || version.Epoch != t.Epoch && !t.Options.IsSequence() {
				return true
			}
		}
	}
	return false
}

package backup

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/schema"
)

var errOriginalNames = errors.New("with --as, views are restored only together with their whole keyspace")

// isFrom06 is Catalog.IsFrom06 for a backup, whose cluster version may be from before the property was stored.
func isFrom06(c *schema.Catalog, version byte, keyspace string) bool {
	return c.IsFrom06(keyspace) || c.DatabaseOf(keyspace) != "" && !feature.Meanings07.In(version)
}

// checkOldViews refuses views of release 0.6.0 while a node may run a release that would give them another meaning.
func (r *restoring) checkOldViews(clusterVersion byte) error {
	isOld := func(statement string) bool { return strings.Contains(statement, schema.CQLInputMark) }
	if feature.InputMarks.In(clusterVersion) || !slices.ContainsFunc(r.after, isOld) {
		return nil
	}
	return errors.New("the backup has views from release 0.6.0, which keep their meaning only once the upgrade of this " +
		"cluster is finished: upgrade all nodes, run nodedb upgrade finish, and restore again")
}

// createSQLViews plans the views of SQL in the restored keyspaces, in as many passes as they read each other. Those that
// can't be made are told of.
func (p *planner) createSQLViews() {
	left := map[string]error{} // by statement
	for _, from := range p.keyspaces() {
		ks := p.renamedKeyspace(from)
		for _, name := range slices.Sorted(maps.Keys(ks.SQLViews)) {
			switch live := p.live.SQLView(ks.Name, name); {
			case live == "":
				left[ks.CreateSQLView(name, p.from06[from])] = errOriginalNames
			case schema.Unmarked(live) != schema.Unmarked(ks.SQLViews[name]):
				p.note("View %s.%s differs from the one in the backup, and is left unchanged.", ks.Name, name)
			}
		}
	}
	for again := p.as == "" || len(p.whole) > 0; again; {
		again = false
		for _, cql := range slices.Sorted(maps.Keys(left)) {
			if left[cql] = p.createSQLView(cql); left[cql] == nil {
				delete(left, cql)
				again = true
			}
		}
	}
	for _, cql := range slices.Sorted(maps.Keys(left)) {
		p.note("A view is skipped (%v): %s", left[cql], cql)
	}
}

// renamedKeyspace returns a keyspace under its new name, with views that read the copy. If an alias is taken for the
// keyspace, the query no longer works, and createSQLView refuses it.
func (r *request) renamedKeyspace(from string) *schema.Keyspace {
	ks := *r.backup.Keyspaces[from]
	ks.Name, ks.SQLViews = r.keyspaceName(from), maps.Clone(ks.SQLViews)
	for view, definition := range ks.SQLViews {
		ks.SQLViews[view] = syntax.RewriteReferences(definition, func(name syntax.Reference) []string { return r.pathInCopy(from, name.Path) })
	}
	return &ks
}

// inCopy returns an expression of a table, or a statement with one, that names the enums and sequences of the copy.
func (r *request) inCopy(from *schema.Table, text string) string {
	return syntax.RewriteReferences(text, func(name syntax.Reference) []string {
		if name.Kind == syntax.OtherReference || name.Kind == syntax.RelationReference && len(r.whole) == 0 {
			return nil
		}
		return r.pathInCopy(from.Keyspace, name.Path)
	})
}

// pathInCopy returns what a qualified name in a text of a keyspace becomes with --as, or nil if it stays.
func (r *request) pathInCopy(keyspace string, path []string) []string {
	has := func(k *schema.Keyspace, member string) bool {
		sequence, _ := plan.FindSequence(k, member)
		return sequence != nil || k.Tables.Get(member) != nil || k.View(member) != nil || k.SQLViews[member] != "" || k.Types[member] != nil ||
			k.Enums[member] != nil || slices.ContainsFunc(k.Functions, func(f *schema.Function) bool { return f.Name == member })
	}
	switch from := r.backup.Keyspaces[keyspace]; {
	case len(path) < 2 || r.keyspaceName(keyspace) == keyspace:
	case from.Place.Database == "" && path[0] == keyspace && has(from, path[1]):
		return slices.Concat([]string{r.keyspaceName(keyspace)}, path[1:])
	case len(path) > 2 && path[0] == from.Place.Database && r.copiesDatabase(): // the names of schemas stay
		if k := r.backup.Keyspaces[dbname.Keyspace(path[0], path[1])]; k != nil && has(k, path[2]) {
			return path[1:]
		}
	}
	return nil
}

// createSQLView plans a view, unless it would be in a copy of a keyspace and read the original.
func (p *planner) createSQLView(cql string) error {
	if original := p.keyspaces()[0]; p.keyspaceName(original) != original {
		without := *p.catalog
		without.Keyspaces = maps.Clone(without.Keyspaces)
		delete(without.Keyspaces, original)
		if _, err := prepare(&without, cql); err != nil {
			return fmt.Errorf("its query would not read the copy: %w", err)
		}
	}
	return errors.Unwrap(p.add(&p.after, unlessThere("VIEW", cql)))
}

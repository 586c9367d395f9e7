package backup

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

var errOriginalNames = errors.New("with --as, views are restored only together with their whole keyspace")

// createSQLViews plans the views of SQL in the restored keyspaces, in as many passes as they read each other. Those that
// can't be made are told of.
func (p *planner) createSQLViews() {
	left := map[string]error{} // by statement
	for _, from := range p.keyspaces() {
		ks := renamedKeyspace(p.backup.Keyspaces[from], p.keyspaceName(from))
		for _, name := range slices.Sorted(maps.Keys(ks.SQLViews)) {
			switch live := p.live.SQLView(ks.Name, name); {
			case live == "":
				left[ks.CreateSQLView(name)] = errOriginalNames
			case live != ks.SQLViews[name]:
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

// renamedKeyspace returns a keyspace under a name, with views that use this name for its tables, views, functions and
// types. If an alias is taken for the keyspace, the query no longer works, and createSQLView refuses it.
func renamedKeyspace(from *schema.Keyspace, name string) *schema.Keyspace {
	if name == from.Name {
		return from
	}
	if from.Place.Database != "" { // its views have the names of schemas, which stay
		ks := *from
		ks.Name = name
		return &ks
	}
	has := func(member string) bool {
		return from.Tables.Get(member) != nil || from.View(member) != nil || from.SQLViews[member] != "" || from.Types[member] != nil ||
			from.Enums[member] != nil || slices.ContainsFunc(from.Functions, func(f *schema.Function) bool { return f.Name == member })
	}
	ks := *from
	ks.Name, ks.SQLViews = name, map[string]string{}
	for view, definition := range from.SQLViews {
		ks.SQLViews[view] = syntax.ReplaceQualifier(definition, from.Name, name, has)
	}
	return &ks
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

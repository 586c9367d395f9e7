package backup

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

var errOriginalNames = errors.New("its query uses the original names, which --as changes")

// createSQLViews plans the views of SQL in the restored keyspaces, in as many passes as they read each other. Those that
// can't be made are told of.
func (p *planner) createSQLViews() {
	left := map[string]error{} // by statement
	for _, from := range p.keyspaces() {
		ks := *p.backup.Keyspaces[from]
		ks.Name = p.keyspaceName(from)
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

// createSQLView plans a view, unless it would be in a copy of a keyspace and read the original.
func (p *planner) createSQLView(cql string) error {
	if original := p.keyspaces()[0]; p.keyspaceName(original) != original {
		without := *p.catalog
		without.Keyspaces = maps.Clone(without.Keyspaces)
		delete(without.Keyspaces, original)
		if _, err := prepare(&without, cql); err != nil {
			return fmt.Errorf("--as does not change the names in its query: %w", err)
		}
	}
	return errors.Unwrap(p.add(&p.after, unlessThere("VIEW", cql)))
}

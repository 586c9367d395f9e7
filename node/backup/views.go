package backup

import (
	"errors"
	"maps"
	"slices"
)

// createSQLViews plans the views of SQL in the restored keyspaces, in as many passes as they read each other. Those that
// can't be made are told of.
func (p *planner) createSQLViews() {
	left := map[string]error{} // by statement
	for i, t := range p.tables {
		if i > 0 && p.tables[i-1].Keyspace == t.Keyspace {
			continue
		}
		ks := p.backup.Keyspaces[t.Keyspace]
		for _, name := range slices.Sorted(maps.Keys(ks.SQLViews)) {
			switch live := p.live.SQLView(ks.Name, name); {
			case p.as != "" || live == "":
				left[ks.CreateSQLView(name)] = errors.New("its query uses the original names, which --as changes")
			case live != ks.SQLViews[name]:
				p.note("View %s.%s differs from the one in the backup, and is left unchanged.", ks.Name, name)
			}
		}
	}
	for again := p.as == ""; again; {
		again = false
		for _, cql := range slices.Sorted(maps.Keys(left)) {
			if left[cql] = errors.Unwrap(p.add(&p.after, unlessThere("VIEW", cql))); left[cql] == nil {
				delete(left, cql)
				again = true
			}
		}
	}
	for _, cql := range slices.Sorted(maps.Keys(left)) {
		p.note("A view is skipped (%v): %s", left[cql], cql)
	}
}

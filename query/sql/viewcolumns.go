package sql

import "github.com/nodedb/nodedb/query/cql/plan"

// ViewColumns returns the names of a view's columns, and whether the view can be read under a schema.
func ViewColumns(s *plan.Schema, keyspace, view string) (names []string, works bool) {
	r, err := newBinder("", s, keyspace).stored(s.Catalog.Keyspaces[keyspace], view)
	for _, f := range r.fields {
		names = append(names, f.name)
	}
	return names, err == nil
}

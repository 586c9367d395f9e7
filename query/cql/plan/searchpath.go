package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/types"
)

// KeyspaceOf returns the keyspace that the session means by a schema, which may be "", and its database, which may be too.
func (s *Schema) KeyspaceOf(database, schema string) (string, error) {
	switch {
	case schema == "":
		return "", nil
	case database == "", s.Settings != nil && database == s.Settings.Database:
		return s.Settings.Keyspace(schema), nil
	case database == dbname.Default, s.Catalog.HasDatabase(database):
		return dbname.Keyspace(database, schema), nil
	}
	return "", sqlstate.Errorf("3D000", "database %s does not exist", database)
}

// CheckSchema returns an error if a name's schema, in its database or else the session's, is missing from a database.
// Later errors could name only the keyspace that would store the schema.
func (s *Schema) CheckSchema(database, schema string) error {
	keyspace, err := s.KeyspaceOf(database, schema)
	if _, exists := s.Keyspace(keyspace); err != nil || exists || keyspace == schema || schema == dbname.Temporary {
		return err
	}
	database = cmp.Or(database, s.Settings.OwnDatabase())
	var others []string
	for _, k := range s.Catalog.Keyspaces {
		if k.Place.Database == database && !dbname.IsTemporary(k.Name) {
			others = append(others, k.SchemaName())
		}
	}
	hint := meant(schema, others)
	if k := s.Catalog.Keyspaces[schema]; k != nil {
		name := k.NameOf("TABLE")
		hint = fmt.Sprintf("; for a table of %s, write %s.%s.TABLE", k.Title(),
			types.QuoteName(cmp.Or(name.Database, dbname.Default)), types.QuoteName(name.Schema))
	}
	return fmt.Errorf("schema %s does not exist in database %s%s", schema, database, hint)
}

// SchemaName returns what the session calls a keyspace.
func (s *Schema) SchemaName(keyspace string) string {
	if k := s.Catalog.Keyspaces[keyspace]; k != nil && k.Place.Database == s.Settings.OwnDatabase() {
		return k.SchemaName()
	}
	return keyspace
}

// Inside returns the schema with the names that hold for the stored texts of a keyspace, such as its views.
func (s *Schema) Inside(keyspace string) *Schema {
	inside := *s
	if inside.Settings = s.Settings.Inside(s.Catalog.DatabaseOf(keyspace)); inside.Settings.OwnDatabase() != "" {
		inside.Settings.Path = slices.Compact(slices.Insert(inside.Settings.Path, 0, keyspace))
	}
	if inside.Settings != nil && dbname.IsTemporary(keyspace) {
		inside.Settings.Temporary = keyspace
	}
	return &inside
}

// Resolve returns the keyspace of a table or view that is named without one: that of the session's temporary tables
// if it has one of the name, or else the session's keyspace, unless that has none and another on the search path has.
func (s *Schema) Resolve(keyspace, name string) string {
	return s.firstOnPath(keyspace, name, s.hasRelation)
}

// ResolveIndex is Resolve for the name of an index.
func (s *Schema) ResolveIndex(keyspace, name string) string {
	return s.firstOnPath(keyspace, name, s.hasIndex)
}

func (s *Schema) firstOnPath(keyspace, name string, has func(keyspace, name string) bool) string {
	if s.Settings != nil && s.Settings.Temporary != "" && has(s.Settings.Temporary, name) {
		return s.Settings.Temporary
	}
	if s.Settings == nil || len(s.Settings.Path) < 2 || has(keyspace, name) {
		return keyspace
	}
	for _, other := range s.Settings.Path {
		if has(other, name) {
			return other
		}
	}
	return keyspace
}

func (s *Schema) hasRelation(keyspace, name string) bool {
	k, ok := s.Keyspace(keyspace)
	return ok && (k.Tables.Get(name) != nil || k.View(name) != nil || k.SQLViews[name] != "")
}

func (s *Schema) hasIndex(keyspace, name string) bool {
	k, ok := s.Keyspace(keyspace)
	if !ok {
		return false
	}
	_, x := k.Index(name)
	return x != nil
}

// written returns the keyspace that stands before the name of a table. See Schema.Written.
func (s *Schema) written(name string) string {
	if !s.Written || name == "" {
		return name
	}
	return s.Settings.Keyspace(name)
}

// ResolveSequence is Resolve for the name of a sequence.
func (s *Schema) ResolveSequence(keyspace, name string) string {
	return s.firstOnPath(keyspace, name, func(keyspace, name string) bool {
		k, ok := s.Keyspace(keyspace)
		if ok {
			t, _ := FindSequence(k, name)
			ok = t != nil
		}
		return ok
	})
}

// ResolveEnum is Resolve for the name of an enum.
func (s *Schema) ResolveEnum(keyspace, name string) string {
	return s.firstOnPath(keyspace, name, func(keyspace, name string) bool {
		k, ok := s.Keyspace(keyspace)
		return ok && k.Enums[name] != nil
	})
}

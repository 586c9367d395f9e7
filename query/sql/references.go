package sql

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Referent is the enum, sequence or table that a name stands for.
type Referent struct {
	plan.Object
	Table  *schema.Table  // nil for an enum
	Column *schema.Column // of the sequence of a serial or identity column
}

// Resolve returns what a name means in a session whose current keyspace is given, or nil.
func Resolve(s *plan.Schema, keyspace string, r syntax.Reference) *Referent {
	switch name := syntax.JoinTypeName(r.Path...); r.Kind {
	case syntax.TypeReference:
		if e := FindEnum(s, keyspace, name); e != nil && eval.Fails(func() { typeNamed(name) }) { // a built-in type comes first
			return &Referent{Object: plan.Object{Keyspace: e.Keyspace, Name: e.Name, IsType: true}}
		}
	case syntax.RelationReference:
		full := slices.Concat([]string{"", ""}, r.Path)[len(r.Path)-1:]
		t, c := FindSequence(s, keyspace, &syntax.From{Database: full[0], Keyspace: full[1], Name: full[2]})
		if named, err := s.KeyspaceOf(full[0], full[1]); t == nil && err == nil {
			t, _ = s.Catalog.Table(cmp.Or(named, s.Resolve(keyspace, full[2])), full[2])
		}
		if t != nil {
			return &Referent{plan.Object{Keyspace: t.Keyspace, Name: full[2]}, t, c}
		}
	case syntax.OtherReference:
	}
	return nil
}

// ResolveStored is Resolve for a name in an expression or a view that a keyspace stores.
func ResolveStored(s *plan.Schema, keyspace string, r syntax.Reference) *Referent {
	if r.Kind == syntax.OtherReference {
		return nil
	}
	return Resolve(ForFormulas(s).Inside(keyspace), keyspace, r)
}

// PathOf returns the qualified name by which the texts that a keyspace stores refer to an object.
func PathOf(c *schema.Catalog, keyspace string, o plan.Object) []string {
	switch k := c.Keyspaces[o.Keyspace]; {
	case k.Place.Database == c.DatabaseOf(keyspace):
		return []string{k.SchemaName(), o.Name}
	case c.DatabaseOf(keyspace) == "":
		return []string{k.Name, o.Name}
	default:
		return []string{cmp.Or(k.Place.Database, dbname.Default), k.SchemaName(), o.Name}
	}
}

// QualifyReferences prepares a text that a schema of a database is to store. It adds the schemas of the enums and
// sequences that the session's search path finds elsewhere.
func QualifyReferences(s *plan.Schema, session, keyspace, text string) string {
	database := s.Catalog.DatabaseOf(keyspace)
	if database == "" || database != s.Settings.OwnDatabase() {
		return text
	}
	return syntax.RewriteReferences(text, func(r syntax.Reference) []string {
		if found := Resolve(s, session, r); found != nil && len(r.Path) == 1 && found.Keyspace != keyspace && !dbname.IsTemporary(found.Keyspace) {
			return PathOf(s.Catalog, keyspace, found.Object)
		}
		return nil
	})
}

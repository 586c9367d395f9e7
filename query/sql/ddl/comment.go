package ddl

import (
	"cmp"
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// propertyPlan changes properties of a keyspace. The caller adds the permissions that it requires.
func propertyPlan(keyspace string, changes ...schema.Property) *plan.Plan {
	change := schema.Change{Op: schema.SetProperties, Keyspace: keyspace, More: schema.More{Properties: changes}}
	return &plan.Plan{Body: &plan.Change{Change: change}, Kind: "ALTER KEYSPACE"}
}

// This file runs COMMENT ON, and keeps comments through ALTER.

// setComment fails only for a table or a column. Any other COMMENT gets a warning instead, because a dump may
// comment on an index that was not created.
func (s *script) setComment(keyspace, name string) error {
	if s.Object == "table" || s.Object == "column" && s.schema.Catalog.SQLView(keyspace, name) == "" {
		return s.eachTable(s.commentInTable)
	}
	err := s.commentInKeyspace(keyspace, name)
	if err == nil || s.Object == "column" {
		return err
	}
	s.notice("the comment was not kept: %s", messageOf(err))
	return context.Cause(s.ctx)
}

func (s *script) commentInKeyspace(keyspace, name string) error {
	k, err := s.existingKeyspace(keyspace)
	switch database := s.Names[0].Database; {
	case s.Object == "database" && !s.schema.Catalog.HasDatabase(database):
		return s.missing(false, unknownDatabase, "database "+database)
	case err != nil:
		return err
	case s.Object == "view" && k.View(name) != nil:
		alter := &cql.AlterView{View: cql.Name{Keyspace: keyspace, Name: name}}
		alter.Options = append(alter.Options, build.Option("comment", s.Comment))
		return s.addCQL(alter)
	}
	key, on := s.commentSubject(k, name)
	if err := s.checkCommentSubject(k, name, key); err != nil {
		return err
	}
	p := propertyPlan(keyspace, schema.Property{Key: key, Text: s.Comment})
	p.Needs = []plan.Need{{May: schema.MayAlter, On: on}}
	return s.add(p)
}

func (s *script) commentInTable(t *schema.Table) error {
	if s.Column == "" {
		return s.addCQL(build.SetOptions(build.NameOf(t), build.Option("comment", s.Comment)))
	}
	column, err := s.column(t, s.Column, false)
	if err != nil {
		return err
	}
	return s.add(editPlan(t, column, schema.ColumnEdit{Comment: &s.Comment}))
}

// commentSubject returns the key of the statement's comment, and the resource on which it requires ALTER.
func (s *script) commentSubject(k *schema.Keyspace, name string) (key schema.PropertyKey, on schema.Resource) {
	switch s.Object {
	case "database":
		return schema.PropertyKey{Kind: schema.DatabaseComment}, schema.DatabaseResource(k.Place.Database)
	case "schema":
		return schema.PropertyKey{Kind: schema.SchemaComment}, schema.SchemaResource(k.Name)
	case "type":
		return schema.PropertyKey{Kind: schema.TypeComment, Name: name}, schema.EnumResource(k.Name, name)
	case "view", "column":
		key = schema.PropertyKey{Kind: schema.ViewComment, Name: name, Part: s.Column}
	case "constraint":
		key = schema.PropertyKey{Kind: schema.ConstraintComment, Name: name, Part: s.Column}
	case "sequence":
		key = schema.PropertyKey{Kind: schema.SequenceComment, Name: name}
		if t, column := plan.FindSequence(k, name); column != nil {
			key.Name, key.Part = t.Name, column.Name
		}
	case "index":
		key = schema.PropertyKey{Kind: schema.IndexComment, Part: name}
		t, _ := k.Index(name)
		if t = cmp.Or(t, keyNamed(k, name)); t != nil {
			key.Name = t.Name
		}
	}
	return key, schema.TableResource(k.Name, key.Name)
}

func (s *script) checkCommentSubject(k *schema.Keyspace, name string, key schema.PropertyKey) error {
	switch {
	case s.Object == "column":
		if columns, _ := sql.ViewColumns(s.schema, k.Name, name); !slices.Contains(columns, s.Column) {
			return s.missing(false, sqlstate.UndefinedColumn, "column "+s.Column+" of view "+name)
		}
	case k.HasObject(key):
	case s.Object == "type":
		return s.missing(false, sqlstate.UndefinedObject, "enum "+name)
	case s.Object == "constraint":
		return s.missing(false, sqlstate.UndefinedObject, "constraint "+s.Column+" of table "+name)
	default:
		return s.missing(false, sqlstate.UndefinedTable, s.Object+" "+name)
	}
	return nil
}

// keepComments sets the comments again that the steps of an ALTER have removed, by renaming their objects or by rebuilding them.
func (s *script) keepComments(before *schema.Catalog) error {
	if len(s.Actions) == 0 {
		return nil
	}
	for name, was := range before.Keyspaces {
		now := s.schema.Catalog.Keyspaces[name]
		if now == nil || now == was {
			continue
		}
		var kept []schema.Property
		for _, p := range was.SortedProperties() {
			if key, ok := s.commentKeyAfter(p.Key); ok && now.Properties[p.Key] == "" && now.HasObject(key) {
				kept = append(kept, schema.Property{Key: key, Text: p.Text})
			}
		}
		if kept == nil {
			continue
		}
		if err := s.add(propertyPlan(name, kept...)); err != nil {
			return err
		}
	}
	return nil
}

// commentKeyAfter returns the new key of a comment that the statement has removed. It returns false if the object was dropped.
func (s *script) commentKeyAfter(key schema.PropertyKey) (schema.PropertyKey, bool) {
	altered := s.Names[0].Name
	for _, a := range s.Actions {
		switch {
		case a.Verb == syntax.DropConstraint && key.Part == a.To:
			return key, false
		case a.Verb == syntax.RenameTable && key.Name == altered:
			key.Name = a.To
		case a.Verb == syntax.RenameTable && key.Part == altered,
			(a.Verb == syntax.RenameConstraint || a.Verb == syntax.RenameColumn) && key.Part == a.Column:
			key.Part = a.To
		}
	}
	return key, true
}

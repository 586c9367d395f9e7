package ddl

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/pgcatalog"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file runs CREATE and DROP EXTENSION. They change only pg_extension: what nodedb has of an extension is built in.

// procedural is an extension that dumps and migrations name even if they don't use it. It is accepted, and not listed.
const procedural = "plpgsql"

// extensionHome returns the keyspace that lists an extension, among the schemas of a keyspace's database, or nil.
func (s *script) extensionHome(keyspace, name string) *schema.Keyspace {
	catalog := s.schema.Catalog
	database := cmp.Or(catalog.DatabaseOf(keyspace), s.schema.Settings.OwnDatabase())
	for _, k := range catalog.Keyspaces {
		if k.Place.Database == database && k.Properties[schema.PropertyKey{Kind: schema.Extension, Name: name}] != "" {
			return k
		}
	}
	return nil
}

// extensionPlan lists an extension, or without a version removes it.
func extensionPlan(k *schema.Keyspace, name, version string) *plan.Plan {
	key := schema.PropertyKey{Kind: schema.Extension, Name: name}
	p := propertyPlan(k.Name, schema.Property{Key: key, Text: version})
	p.Needs = []plan.Need{{May: schema.MayCreate, On: schema.TablesResource(k.Name)}}
	if k.Place.Database != "" {
		p.Needs[0].Or = &plan.Need{May: schema.MayCreate, On: schema.DatabaseResource(k.Place.Database)}
	}
	return p
}

func (s *script) createExtension(keyspace, name string) error {
	version, k := pgcatalog.Extensions[name].Version, s.schema.Catalog.Keyspaces[keyspace]
	switch {
	case name == procedural:
		s.remark("CREATE EXTENSION changed nothing: PL/pgSQL is not supported")
	case version == "":
		return s.errorf(sqlstate.FeatureNotSupported, "extensions are not supported, except for parts of %s",
			strings.Join(slices.Sorted(maps.Keys(pgcatalog.Extensions)), ", "))
	case s.extensionHome(keyspace, name) != nil:
		return s.exists(sqlstate.DuplicateObject, "extension", name, "")
	case k == nil, s.engine.Allow(extensionPlan(k, name, version)) != nil:
		s.notice("extension %s is built in, but was not added to pg_extension: that requires CREATE on an existing "+
			"schema", name)
	default:
		return s.add(extensionPlan(k, name, version))
	}
	return nil
}

func (s *script) dropExtension(keyspace, name string) error {
	if k := s.extensionHome(keyspace, name); k != nil {
		return s.add(extensionPlan(k, name, ""))
	}
	_, accepted := pgcatalog.Extensions[name] // CREATE EXTENSION may have succeeded without listing it
	return s.missing(s.If || accepted || name == procedural, sqlstate.UndefinedObject, "extension "+name)
}

// dropSchemaProperties removes the extensions and the comment of a schema whose keyspace stays.
func (s *script) dropSchemaProperties(k *schema.Keyspace) error {
	var gone []schema.Property
	for _, p := range k.SortedProperties() {
		if p.Key.Kind == schema.Extension || p.Key.Kind == schema.SchemaComment {
			gone = append(gone, schema.Property{Key: p.Key})
		}
	}
	if gone == nil {
		return nil
	}
	return s.add(propertyPlan(k.Name, gone...))
}

package ddl

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file has the keyspaces that SQL makes: schemas, databases, and those of temporary tables.

const (
	unknownDatabase   = "3D000"
	duplicateDatabase = "42P04"
)

// keyspacePlan creates a keyspace with up to three replicas in each datacenter. A further schema of a database is replicated
// like its first one, and whoever may create tables there may create it.
func (s *script) keyspacePlan(name string, place schema.Place) (*plan.Plan, error) {
	create := build.CreateKeyspace(name, s.engine.NodesByDatacenter())
	create.IfNotExists = s.If // for a client that races with another
	create.Options = append(create.Options, build.Option(schema.SQLSchemaOption, true))
	p, err := planCQL(create, s.schema)
	if err != nil {
		return nil, s.placed(err)
	}
	if place.Database == "" {
		return p, nil
	}
	change := p.Body.(*plan.Change)
	change.SQL().Place = &place
	if public := s.schema.Catalog.Keyspaces[dbname.Keyspace(place.Database, dbname.Public)]; public != nil {
		change.Class, change.Replication, change.Expand = public.Class, public.Options, false
		p.Needs = []plan.Need{{May: schema.MayCreate, On: schema.TablesResource(public.Name)}}
	}
	return p, nil
}

// replication describes that of keyspacePlan.
func (s *script) replication() string {
	nodes := s.engine.NodesByDatacenter()
	replication, advice := "replication = {'class': 'NetworkTopologyStrategy'", ""
	for _, dc := range slices.Sorted(maps.Keys(nodes)) {
		replication += fmt.Sprintf(", %s: %d", types.QuoteString(dc), min(nodes[dc], build.Replicas))
		if nodes[dc] < build.Replicas {
			advice = ". After adding nodes, raise it to 3 with ALTER KEYSPACE"
		}
	}
	return replication + "}" + advice
}

func (s *script) createSchema(keyspace, _ string) error {
	name, database := s.Names[0].Keyspace, s.schema.Settings.OwnDatabase()
	if k, ok := s.schema.Keyspace(keyspace); ok {
		if k.Place.Schema == dbname.Public && database != "" && isEmpty(k) { // see dropSchema
			return nil
		}
		return s.exists(sqlstate.DuplicateSchema, "schema", name, "")
	}
	if database == "" {
		s.notice("schema %s has %s", name, s.replication())
	}
	p, err := s.keyspacePlan(keyspace, schema.Place{Database: database, Schema: name})
	if err != nil {
		return err
	}
	return s.add(p)
}

func isEmpty(k *schema.Keyspace) bool {
	tables := slices.DeleteFunc(k.Tables.Names(), func(name string) bool { return name == plan.SequencesTable })
	return len(tables)+len(k.Types)+len(k.Enums)+len(k.Functions)+len(k.SQLViews) == 0
}

func (s *script) createDatabase(keyspace, _ string) error {
	name := s.Names[0].Database
	if _, taken := s.schema.Keyspace(keyspace); taken && !s.schema.Catalog.HasDatabase(name) {
		return s.errorf(duplicateDatabase, "database %s already exists, as the keyspace %s", name, keyspace)
	} else if taken || name == dbname.Default {
		return s.exists(duplicateDatabase, "database", name, "")
	}
	if len(name) > maxName {
		return s.errorf("42622", "the name of a database may have at most %d bytes", maxName)
	}
	s.remark("database %s is the keyspace %s, with %s", name, keyspace, s.replication())
	p, err := s.keyspacePlan(keyspace, schema.Place{Database: name, Schema: dbname.Public})
	if err != nil {
		return err
	}
	if err := s.add(p); err != nil {
		return err
	}
	return s.alterDatabase(keyspace, "")
}

// alterDatabase obeys the options of a database.
func (s *script) alterDatabase(keyspace, _ string) error {
	if name := s.Names[0].Database; !s.schema.Catalog.HasDatabase(name) {
		return s.missing(false, unknownDatabase, "database "+name)
	}
	for _, option := range s.Options {
		name, value := option[0], strings.ToLower(option[1])
		switch {
		case name == "owner":
			if _, isRole := s.schema.Catalog.Roles.Role(option[1]); !isRole {
				s.notice(noOwners)
				continue
			}
			all := cql.Resource{Kind: cql.OneKeyspace, Name: cql.Name{Keyspace: keyspace}}
			if err := s.addCQL(&cql.Grant{On: all, Role: cql.Ident{Name: option[1]}}); err != nil {
				return err
			}
		case name == schema.RecoveryOption:
			if err := s.setRecovery(keyspace, value); err != nil {
				return err
			}
		case name == "encoding" && (value == "utf8" || value == "utf-8" || value == "unicode"), value == "default",
			name == "template" && (value == "template0" || value == "template1"), name == "locale_provider",
			name == "connection limit" && value == "-1", name == "tablespace" && isDataDirectory(value):
		case name == "locale", name == "lc_collate", name == "lc_ctype":
			if name != "lc_ctype" && value != "c" && value != "posix" && !strings.HasPrefix(value, "c.") {
				s.notice("the locale %s is ignored: text is ordered by code points", option[1])
			}
		default:
			return s.errorf(sqlstate.FeatureNotSupported, "%s %s is not supported for a database", strings.ToUpper(name), option[1])
		}
	}
	return nil
}

func (s *script) setRecovery(keyspace, value string) error {
	enable, valid := map[string]bool{"on": true, "true": true, "off": false, "false": false, "default": false}[value]
	if !valid {
		return s.errorf(sqlstate.InvalidParameterValue, "%s must be on or off", schema.RecoveryOption)
	}
	return s.addCQL(&cql.AlterKeyspace{Name: keyspace, Options: []cql.Property{build.Option(schema.RecoveryOption, enable)}})
}

// prepareTemporary creates the keyspace of a temporary table, if that is the session's first.
func (s *script) prepareTemporary(keyspace string) error {
	session := s.schema.Settings
	_, exists := s.schema.Catalog.Keyspace(keyspace)
	switch isOwn := session != nil && session.Temporary == keyspace && keyspace != ""; {
	case s.Table.Temporary && !isOwn:
		return s.errorf(sqlstate.FeatureNotSupported, "a temporary table requires a session: use the PostgreSQL port, or nodedb shell")
	case s.Table.Temporary && s.Names[0].Keyspace != "" && s.Names[0].Keyspace != dbname.Temporary, s.Table.DropOnCommit && !isOwn:
		return s.errorf(invalidDefinition, "a temporary table cannot be in a schema, and only a temporary table can have ON COMMIT")
	case !isOwn || exists:
		return nil
	}
	p, err := s.keyspacePlan(keyspace, schema.Place{Database: session.OwnDatabase(), Schema: keyspace})
	if err != nil {
		return err
	}
	if session.OwnDatabase() == "" {
		p.Needs = []plan.Need{{May: schema.MayCreate, On: schema.TablesResource(s.keyspace)}}
	}
	err = s.engine.CreateTemporary(s.ctx, p)
	s.schema = s.engine.Schema()
	return err
}

package ddl

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has the keyspaces that SQL makes: schemas, databases, and those of temporary tables.

const (
	unknownDatabase   = "3D000"
	duplicateDatabase = "42P04"
)

// keyspacePlan creates a keyspace with automatic replication. A further schema of a database is replicated
// like its first one, and requires CREATE on the database.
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
	change.Role.SQL = !dbname.IsTemporary(name)
	if public := s.schema.Catalog.Keyspaces[dbname.Keyspace(place.Database, dbname.Public)]; public != nil {
		change.Class, change.Replication, change.Expand = public.Class, public.Options, false
		change.More.Factors = public.Factors
		p.Needs = []plan.Need{{May: schema.MayCreate, On: schema.DatabaseResource(place.Database)}}
	}
	return p, nil
}

func (s *script) createSchema(keyspace, _ string) error {
	name, database := s.Names[0].Keyspace, s.schema.Settings.OwnDatabase()
	if k, ok := s.schema.Keyspace(keyspace); ok {
		if k.Place.Schema == dbname.Public && database != "" && isEmpty(k) { // see dropSchema
			return nil
		}
		return s.exists(sqlstate.DuplicateSchema, "schema", name, "")
	}
	if database != "" && isReserved(s.schema.Catalog, database, keyspace) {
		return s.errorf("42939", "the schema name %s is reserved: choose another", name)
	}
	p, err := s.keyspacePlan(keyspace, schema.Place{Database: database, Schema: name})
	if err != nil {
		return err
	}
	if err := s.add(p); err != nil || s.Owner == "" {
		return err
	}
	return s.ownerNamed(s.Owner).ofNew(schema.SchemaResource(keyspace))
}

var hashedKeyspace = regexp.MustCompile(`^(.{1,35})_[0-9a-f]{12}$`)

// isReserved reports whether other databases could take a new keyspace of one database for a schema of theirs.
func isReserved(catalog *schema.Catalog, database, keyspace string) bool {
	hashed := hashedKeyspace.FindStringSubmatch(keyspace)
	return dbname.IsShared(keyspace) || hashed != nil &&
		slices.ContainsFunc(catalog.Databases(), func(other string) bool {
			prefix := fmt.Sprintf("%.35s", notInNames.ReplaceAllString(other, "_")+"__")
			return other != database && strings.HasPrefix(prefix, database+"__") && strings.HasPrefix(hashed[1], prefix)
		})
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
	if len(name) > syntax.MaxName {
		return s.errorf("42622", "the name of a database may have at most %d bytes", syntax.MaxName)
	}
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
	if s.Setting != nil {
		return s.setDatabaseSettings(keyspace)
	}
	for _, option := range s.Options {
		name, value := option[0], strings.ToLower(option[1])
		switch {
		case name == "owner":
			if err := s.ownerNamed(option[1]).ofDatabase(s.Names[0].Database); err != nil {
				return err
			}
		case name == schema.RecoveryOption:
			if err := s.setRecovery(keyspace, value); err != nil {
				return err
			}
		case name == "encoding" && (value == "utf8" || value == "utf-8" || value == "unicode"), value == "default",
			name == "template" && (value == "template0" || value == "template1"), name == "locale_provider",
			name == "strategy", name == "is_template" && value == "false", name == "allow_connections" && value == "true",
			name == "connection limit" && value == "-1", name == "tablespace" && isDataDirectory(value):
		case name == "locale", name == "lc_collate", name == "lc_ctype":
			if err := s.setLocale(keyspace, name, option[1]); err != nil {
				return err
			}
		default:
			return s.errorf(sqlstate.FeatureNotSupported, "%s %s is not supported for a database", strings.ToUpper(name), option[1])
		}
	}
	return nil
}

// setLocale records whether a database was asked to have the locale C, which programs look for in pg_database.
func (s *script) setLocale(keyspace, option, locale string) error {
	recorded := ""
	if name := strings.ToLower(locale); name == "c" || name == "posix" {
		recorded = "C"
	} else if name != "c.utf8" && name != "c.utf-8" {
		return s.errorf(sqlstate.FeatureNotSupported, "%s %s is not supported, because a database orders text by code points: "+
			"leave it out or write 'C.UTF-8', and give the columns that need a language's order a collation, such as "+
			`COLLATE "en-US-x-icu"`, strings.ToUpper(option), locale)
	}
	var changes []schema.Property
	for _, name := range []string{"lc_collate", "lc_ctype"} {
		if option == name || option == "locale" {
			changes = append(changes, schema.Property{Key: schema.PropertyKey{Kind: schema.DatabaseLocale, Name: name}, Text: recorded})
		}
	}
	p := propertyPlan(keyspace, changes...)
	if s.Kind == "ALTER DATABASE" {
		p.Needs = []plan.Need{{May: schema.MayAlter, On: schema.KeyspaceResource(keyspace)}}
	}
	return s.add(p)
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
	case s.Temporary && !isOwn:
		return s.errorf(sqlstate.FeatureNotSupported, "a temporary table requires a session: use the PostgreSQL port, "+
			"or nodedb shell with the language sql")
	case s.Temporary && s.Names[0].Keyspace != "" && s.Names[0].Keyspace != dbname.Temporary,
		s.Table != nil && s.Table.DropOnCommit && !isOwn:
		return s.errorf(invalidDefinition, "a temporary table cannot be in a schema, and only a temporary table can have ON COMMIT")
	case !isOwn, exists && session.OwnDatabase() == "":
		return nil
	}
	needs := needsOfTemporary(s.schema.Catalog, session.OwnDatabase(), s.keyspace)
	if exists {
		return s.engine.Allow(&plan.Plan{Kind: s.Kind, Needs: needs})
	}
	p, err := s.keyspacePlan(keyspace, schema.Place{Database: session.OwnDatabase(), Schema: keyspace})
	if err != nil {
		return err
	}
	p.Needs = needs
	err = s.engine.CreateTemporary(s.ctx, p)
	s.schema = s.engine.Schema()
	return err
}

// createTemporaryView has the binder plan the statement, once the view's keyspace exists.
func (s *script) createTemporaryView(keyspace, _ string) error {
	if err := s.prepareTemporary(keyspace); err != nil {
		return err
	}
	parsed, bad := syntax.Parse(s.source)
	if bad != nil {
		return wire.From(wire.CodeSyntax, bad)
	}
	p, err := sql.Prepare(s.source, parsed, s.schema, s.keyspace, nil)
	if err != nil {
		return err
	}
	s.locks.pending.Used = append(s.locks.pending.Used, p.Objects...)
	return s.add(p)
}

// needsOfTemporary returns what a temporary table requires. A database without an owner may be of an earlier release,
// which required CREATE, and an upgrade must not open it to PUBLIC.
func needsOfTemporary(catalog *schema.Catalog, database, keyspace string) []plan.Need {
	if database == "" {
		return []plan.Need{{May: schema.MayCreate, On: schema.TablesResource(keyspace)}}
	}
	on := schema.DatabaseResource(database)
	needs := []plan.Need{{May: schema.MayCreateTemporary, On: on}}
	if catalog.Roles.OwnerOf(on) == "" {
		inPublic := &plan.Need{May: schema.MayCreate, On: schema.TablesResource(on.Keyspace())}
		needs = append(needs, plan.Need{May: schema.MayCreate, On: on, Or: inPublic})
	}
	return needs
}

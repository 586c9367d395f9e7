package ddl

import (
	"maps"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// setDatabaseSettings runs ALTER DATABASE … SET and RESET.
func (s *script) setDatabaseSettings(keyspace string) error {
	database := s.Names[0].Database
	var changes []schema.Property
	if s.Setting.Assignments == nil { // RESET ALL
		for _, setting := range s.schema.Catalog.SettingsOf(database) {
			changes = append(changes, schema.Property{Key: schema.PropertyKey{Kind: schema.DatabaseSetting, Name: setting[0]}})
		}
	}
	for _, a := range s.Setting.Assignments {
		change, err := s.settingProperty(a)
		if err != nil {
			return s.errorf(sqlstate.Of(err), "%v", err)
		}
		changes = append(changes, change)
	}
	p := propertyPlan(keyspace, changes...)
	p.Needs = []plan.Need{{May: schema.MayAlter, On: schema.DatabaseResource(database)}}
	for _, change := range changes {
		if change.Key != schema.Compatibility06.Key {
			continue
		}
		if !s.engine.Has(feature.Compatibility) {
			return s.errorf(sqlstate.FeatureNotSupported,
				"the setting compatibility requires all nodes to run this release: finish the upgrade")
		}
		// The setting decides what other roles' statements grant, so it requires the right to grant all of that.
		for _, name := range slices.Sorted(maps.Keys(s.schema.Catalog.Keyspaces)) {
			if s.schema.Catalog.Keyspaces[name].Principal() == keyspace {
				on := schema.KeyspaceResource(name)
				p.Needs = append(p.Needs, eachOf(on, on.Applicable())...)
			}
		}
	}
	return s.add(p)
}

// follows reports whether a rule of dialect.Since07 holds in a keyspace.
func (s *script) follows(rule dialect.Rule, keyspace string) bool {
	return s.engine.Has(feature.Privileges) && s.wants(rule, keyspace)
}

// wants is follows for a cluster of any version. A dump describes its objects in PostgreSQL's terms, so the session that
// loads one ignores the setting compatibility. pg_dump and pg_restore begin by turning these two settings off.
func (s *script) wants(rule dialect.Rule, keyspace string) bool {
	in := s.schema.Settings
	if in != nil && in.Values["row_security"] == "off" && in.Values["check_function_bodies"] == "off" {
		return rule.In(s.schema.Catalog.Keyspaces[keyspace])
	}
	return rule.Under(s.schema.Catalog, keyspace)
}

// settingProperty checks an assignment, and returns it as it is stored.
func (s *script) settingProperty(a syntax.Assignment) (p schema.Property, err error) {
	definition := settings.Find(a.Name)
	if definition == nil {
		return p, settings.Unknown(a.Name)
	}
	p.Key = schema.PropertyKey{Kind: schema.DatabaseSetting, Name: definition.Name}
	value, err := settings.Join(a.Name, a.Values)
	if value == nil {
		return p, err
	}
	change, err := settings.ParseDefault(a.Name, *value)
	if change.Warning != "" {
		s.notice("%s", change.Warning)
	}
	p.Text = change.Name + "=" + change.Value
	return p, err
}

package ddl

import (
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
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
	return s.add(p)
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

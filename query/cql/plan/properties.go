package plan

import (
	"strings"

	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// PropertyStatement returns the statement that gives a keyspace a property, for DESCRIBE and for a restore.
// REQUIRES: k.HasObject(p.Key).
func PropertyStatement(k *schema.Keyspace, p schema.Property) string {
	keyspace, part := schema.QuoteSQL(k.Name), schema.QuoteSQL(p.Key.Part)
	name := keyspace + "." + schema.QuoteSQL(p.Key.Name)
	var object string
	switch p.Key.Kind {
	case schema.Extension:
		return "CREATE EXTENSION IF NOT EXISTS " + schema.QuoteSQL(p.Key.Name) + " SCHEMA " + keyspace + ";"
	case schema.DatabaseSetting:
		value := strings.TrimPrefix(p.Text, p.Key.Name+"=")
		if p.Key.Name != settings.SearchPath { // which is a list of quoted names
			value = types.QuoteString(value)
		}
		return "ALTER DATABASE " + schema.QuoteSQL(k.Place.Database) + " SET " + schema.QuoteSQL(p.Key.Name) + " = " + value + ";"
	case schema.DatabaseLocale:
		return "ALTER DATABASE " + schema.QuoteSQL(k.Place.Database) + " " + p.Key.Name + " " + types.QuoteString(p.Text) + ";"
	case schema.DatabaseComment:
		object = "DATABASE " + schema.QuoteSQL(k.Place.Database)
	case schema.SchemaComment:
		object = "SCHEMA " + keyspace
	case schema.TypeComment:
		object = "TYPE " + name
	case schema.ViewComment:
		if object = "VIEW " + name; p.Key.Part != "" {
			object = "COLUMN " + name + "." + part
		}
	case schema.SequenceComment:
		t := k.Tables.Get(p.Key.Name)
		if c, ok := t.Column(p.Key.Part); ok {
			name = keyspace + "." + schema.QuoteSQL(SequenceName(t, c))
		}
		object = "SEQUENCE " + name
	case schema.IndexComment:
		object = "INDEX " + keyspace + "." + part
	case schema.ConstraintComment:
		object = "CONSTRAINT " + part + " ON " + name
	}
	return "COMMENT ON " + object + " IS " + types.QuoteString(p.Text) + ";"
}

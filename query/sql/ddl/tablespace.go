package ddl

import (
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// isDataDirectory reports whether the name of a tablespace stands for a node's data directory.
func isDataDirectory(name string) bool {
	return name == "" || name == "pg_default" || name == schema.DefaultTablespace
}

// placement returns a new table's options with its TABLESPACE. The data directory requires no option, so a cluster
// with older nodes accepts TABLESPACE pg_default, which some tools always write.
func (s *script) placement() (cql.With, error) {
	with := s.Table.With
	switch name := s.Table.Tablespace; {
	case isDataDirectory(name):
		return with, nil
	case with.Has(schema.OptionTablespace):
		return with, s.errorf(sqlstate.SyntaxError, "the tablespace is specified twice: remove TABLESPACE, or the option")
	default:
		return with.Plus(schema.OptionTablespace, name), nil
	}
}

// defaultTablespace returns the session's tablespace for new tables, or "" for the data directory.
func (s *script) defaultTablespace() string {
	if name, _ := s.schema.Settings.Get(settings.DefaultTablespace); !isDataDirectory(name) {
		return name
	}
	return ""
}

// takesDefaultTablespace reports whether a new table goes to the session's tablespace. A memory table has no files.
func (s *script) takesDefaultTablespace(t *schema.Table, with cql.With) bool {
	named := s.Table.Tablespace != "" || with.Has(schema.OptionTablespace)
	return s.defaultTablespace() != "" && !named && !t.Has(schema.TraitMemory)
}

func (s *script) setTablespace(t *schema.Table, name string) error {
	if isDataDirectory(name) {
		if current, _ := t.Options.Tablespace(); current == "" {
			return nil
		}
		name = schema.DefaultTablespace
	}
	return s.setOptions(t, cql.With{}.Plus(schema.OptionTablespace, name))
}

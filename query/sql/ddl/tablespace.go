package ddl

import (
	"github.com/nodedb/nodedb/query/settings"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// isDataDirectory reports whether the name of a tablespace stands for a node's data directory.
func isDataDirectory(name string) bool {
	return name == "" || name == "pg_default" || name == schema.DefaultTablespace
}

// placement returns the option that puts a new table in its tablespace. The data directory requires none, so a cluster
// with older nodes accepts TABLESPACE pg_default, which some tools always write.
func (s *script) placement() map[string]string {
	name := s.Table.Tablespace
	if name == "" && s.Table.Series == "" { // CQL's options may name a tablespace themselves
		name, _ = s.schema.Settings.Get(settings.DefaultTablespace)
	}
	if isDataDirectory(name) {
		return nil
	}
	return map[string]string{schema.OptionTablespace: name}
}

func (s *script) setTablespace(t *schema.Table, name string) error {
	if isDataDirectory(name) {
		if current, _ := t.Tablespace(); current == "" {
			return nil
		}
		name = schema.DefaultTablespace
	}
	return s.addCQL("ALTER TABLE " + nameOf(t) + withOptions("", map[string]string{schema.OptionTablespace: name}))
}

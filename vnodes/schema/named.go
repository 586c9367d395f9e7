package schema

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// ErrNoTable says that a table does not exist.
var ErrNoTable = errors.New("no such table")

// TablesNamed gives the tables that names such as KEYSPACE and KEYSPACE.TABLE stand for, in order; without names all that users made.
func (c *Catalog) TablesNamed(names []string) (tables []*Table, err error) {
	c = c.Public()
	for _, name := range names {
		keyspace, table, one := strings.Cut(name, ".")
		if ks, ok := c.Keyspace(keyspace); !ok || one && ks.Tables[table] == nil {
			return nil, fmt.Errorf("%w or keyspace: %s", ErrNoTable, name)
		}
	}
	for _, keyspace := range slices.Sorted(maps.Keys(c.Keyspaces)) {
		all := c.Keyspaces[keyspace].Tables
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if len(names) == 0 && keyspace != AnswersKeyspace || slices.Contains(names, keyspace) || slices.Contains(names, keyspace+"."+name) {
				tables = append(tables, all[name])
			}
		}
	}
	return tables, nil
}

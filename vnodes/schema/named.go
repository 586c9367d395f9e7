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
// The name of a database stands for all its schemas.
func (c *Catalog) TablesNamed(names []string) (tables []*Table, err error) {
	c = c.Public()
	named := map[string]bool{}
	for _, name := range names {
		named[name] = true
		keyspace, table, one := strings.Cut(name, ".")
		if ks, ok := c.Keyspace(keyspace); !ok || one && ks.Tables.Get(table) == nil {
			return nil, fmt.Errorf("%w or keyspace: %s", ErrNoTable, name)
		}
	}
	for _, keyspace := range slices.Sorted(maps.Keys(c.Keyspaces)) {
		whole := named[keyspace] || named[c.Keyspaces[keyspace].Principal()] || len(names) == 0 && !IsTransient(keyspace)
		for _, t := range c.Keyspaces[keyspace].Tables.Sorted() {
			if whole || named[keyspace+"."+t.Name] {
				tables = append(tables, t)
			}
		}
	}
	return tables, nil
}

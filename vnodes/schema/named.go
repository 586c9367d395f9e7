package schema

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/dbname"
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
			return nil, fmt.Errorf("%w or keyspace: %s", ErrNoTable, c.FullName(name))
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

// nameOf returns the name of a table in a keyspace that has this place. A place that is not the keyspace's own, as in a
// copy of a table that is to be restored elsewhere, is ignored.
func (p Place) nameOf(keyspace, table string) dbname.Table {
	name := dbname.Table{Database: p.Database, Schema: p.Schema, Name: table}
	switch {
	case dbname.IsTemporary(keyspace):
		return dbname.Table{Schema: dbname.Temporary, Name: table}
	case p.Database == "" || name.Keyspace() != keyspace:
		return dbname.Table{Schema: keyspace, Name: table}
	}
	return name
}

// FullName returns the keyspace's name for messages: DATABASE.SCHEMA in a database, and pg_temp for temporary tables.
func (k *Keyspace) FullName() string {
	name := k.NameOf("")
	if name.Database == "" {
		return name.Schema
	}
	return dbname.Table{Schema: name.Database, Name: name.Schema}.String()
}

// Title returns the keyspace as a sentence names it: "keyspace app", or "schema shop.sales".
func (k *Keyspace) Title() string {
	if k.FullName() == k.Name {
		return "keyspace " + k.Name
	}
	return "schema " + k.FullName()
}

// FullName returns the table's name for people, which every command and route accepts.
func (t *Table) FullName() string { return t.place.nameOf(t.Keyspace, t.Name).String() }

// QuotedName is FullName for a statement, where keywords require quotes too. The name of a database's table means the
// same in every session.
func (t *Table) QuotedName() string { return t.place.nameOf(t.Keyspace, t.Name).Format(QuoteSQL) }

// NameOf returns the name of a table of the keyspace. The table need not exist.
func (k *Keyspace) NameOf(table string) dbname.Table { return k.Place.nameOf(k.Name, table) }

// NameOf is Keyspace.NameOf for a keyspace that need not exist.
func (c *Catalog) NameOf(keyspace, table string) dbname.Table {
	if k := c.Keyspaces[keyspace]; k != nil {
		return k.NameOf(table)
	}
	return Place{}.nameOf(keyspace, table)
}

// FullName turns a stored name, KEYSPACE.TABLE, into the name for people. It returns any other name unchanged.
func (c *Catalog) FullName(stored string) string {
	keyspace, table, _ := strings.Cut(stored, ".")
	switch database, schema := dbname.Split(keyspace); {
	case table == "":
	case c.Keyspaces[keyspace] != nil:
		return c.NameOf(keyspace, table).String()
	case schema != dbname.Public: // as from a name whose schema was mistyped
		return dbname.Table{Database: database, Schema: schema, Name: table}.String()
	}
	return stored
}

// StoredName is the opposite of FullName. It returns any other name unchanged, including the stored name of a table
// that has dots or quotes in its own name.
func (c *Catalog) StoredName(name string) string {
	keyspace, table, _ := strings.Cut(name, ".")
	if _, exists := c.Table(keyspace, table); exists || !strings.Contains(table, ".") && !strings.Contains(name, `"`) {
		return name
	}
	if parsed, err := dbname.ParseTable("", name); err == nil && c.Keyspaces[parsed.Keyspace()] != nil &&
		(parsed.Database == "" || parsed.Database == c.DatabaseOf(parsed.Keyspace())) {
		return parsed.Stored()
	}
	return name
}

// FullNames has the names for people of the tables in a response, by their stored names. It leaves out the names that
// are the same in both forms.
type FullNames map[string]string

// Add adds tables by their stored names.
func (n *FullNames) Add(c *Catalog, stored ...string) {
	for _, name := range stored {
		if full := c.FullName(name); full != name {
			if *n == nil {
				*n = FullNames{}
			}
			(*n)[name] = full
		}
	}
}

// Of returns the name for people.
func (n FullNames) Of(stored string) string { return cmp.Or(n[stored], stored) }

// Join returns the names of several tables for people, with a separator between them.
func (n FullNames) Join(stored []string, separator string) string {
	names := make([]string, len(stored))
	for i, name := range stored {
		names[i] = n.Of(name)
	}
	return strings.Join(names, separator)
}

// resourceKind matches the start of Resource.String, up to the keyspace.
var resourceKind = regexp.MustCompile(`^<(sequence of|all \w+ in|\w+) `)

// NameIn names the resource in a message. Outside databases, it keeps Cassandra's text.
func (r Resource) NameIn(c *Catalog) string {
	root, path, _ := strings.Cut(r[0], "/")
	keyspace, _, _ := strings.Cut(path, "/")
	text, k := r.String(), c.Keyspaces[keyspace]
	if root == "roles" || k == nil || k.FullName() == k.Name {
		return text
	}
	kind := resourceKind.FindString(text)
	rest := strings.TrimPrefix(text, kind+keyspace)
	switch kind {
	case "<table ":
		return kind + k.NameOf(rest[1:len(rest)-1]).String() + ">"
	case "<database ":
		return kind + k.Place.Database + ">"
	case "<keyspace ":
		kind = "<schema "
	}
	return kind + k.FullName() + rest
}

package schema

import (
	"cmp"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/dbname"
)

// DatabaseOption is the option of CREATE KEYSPACE that sets Keyspace.Place: a map with the keys name and schema.
const DatabaseOption = "database"

// Place makes a keyspace a schema of a database. The zero value is none. The field names are stored.
type Place struct{ Database, Schema string }

// placeOf returns the place of a new keyspace. One that is restored under another name gets the place of that name.
func placeOf(keyspace string, asked *Place) Place {
	switch {
	case asked == nil:
		return Place{}
	case dbname.Keyspace(asked.Database, asked.Schema) == keyspace:
		return *asked
	}
	if database, schema := dbname.Split(keyspace); dbname.Keyspace(database, schema) == keyspace && database != dbname.Default {
		return Place{database, schema}
	}
	return Place{}
}

// SchemaName returns what the keyspace is called in its database.
func (k *Keyspace) SchemaName() string { return cmp.Or(k.Place.Schema, k.Name) }

// Principal returns the keyspace whose name stands for this one in commands: that of its database's schema public, or else
// its own.
func (k *Keyspace) Principal() string {
	if k.Place.Database == "" || dbname.IsTemporary(k.Name) {
		return k.Name
	}
	return dbname.Keyspace(k.Place.Database, dbname.Public)
}

// DatabaseOf returns the database that a keyspace is a schema of, or "".
func (c *Catalog) DatabaseOf(keyspace string) string {
	if k := c.Keyspaces[keyspace]; k != nil {
		return k.Place.Database
	}
	return ""
}

// HasDatabase reports whether CREATE DATABASE has made a database.
func (c *Catalog) HasDatabase(name string) bool {
	return name != "" && c.DatabaseOf(dbname.Keyspace(name, dbname.Public)) == name
}

// Databases returns the names of those that CREATE DATABASE has made, sorted.
func (c *Catalog) Databases() (names []string) {
	for _, k := range c.Keyspaces {
		if k.Place.Schema == dbname.Public {
			names = append(names, k.Place.Database)
		}
	}
	slices.Sort(names)
	return names
}

// keyspaceMore is what a keyspace has in a catalog of version 13. The field names are stored.
type keyspaceMore struct {
	Draft *Draft
	Place Place
	Enums []storedEnum

	Recovery *Recovery  `msgpack:",omitempty"` // from cluster version 17 on
	Factors  FactorMode `msgpack:",omitempty"` // likewise

	Properties []Property `msgpack:",omitempty"` // likewise
}

type storedEnum struct {
	Name   string
	Labels []string
}

func (k *Keyspace) hasMore() bool {
	return k.Place != Place{} || len(k.Enums)+len(k.Properties) > 0 || k.Recovery != nil || k.Factors != FactorsUnmarked
}

// What follows a keyspace in a catalog of version 13.
const (
	tailEmpty = iota
	tailDraft
	tailMore
)

func (k *Keyspace) appendMore(dst []byte) []byte {
	switch {
	case k.hasMore():
		more := keyspaceMore{Draft: k.Draft, Place: k.Place, Recovery: k.Recovery, Factors: k.Factors}
		more.Properties = k.SortedProperties()
		for _, name := range slices.Sorted(maps.Keys(k.Enums)) {
			more.Enums = append(more.Enums, storedEnum{name, k.Enums[name]})
		}
		return appendPacked(append(dst, tailMore), &more)
	case k.Draft != nil:
		return appendPacked(append(dst, tailDraft), k.Draft)
	}
	return append(dst, tailEmpty)
}

func (r *reader) keyspaceMore(k *Keyspace) {
	switch r.byte("end of a keyspace") {
	case tailEmpty:
	case tailDraft:
		k.Draft = new(Draft)
		r.packed("draft", k.Draft)
	case tailMore:
		var more keyspaceMore
		r.packed("database and enums", &more)
		k.Draft, k.Place, k.Recovery, k.Enums = more.Draft, more.Place, more.Recovery, map[string][]string{}
		k.Factors = more.Factors
		k.Properties = withProperties(nil, more.Properties)
		for _, e := range more.Enums {
			k.Enums[e.Name] = append([]string{}, e.Labels...)
		}
	default:
		r.fail("end of a keyspace")
	}
}

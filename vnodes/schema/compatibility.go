package schema

import (
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/base/feature"
)

// This file stores the setting with which a database keeps the meanings of release 0.6.0. Package dialect has its rules.

// Compatibility06 is the setting of a database that comes from release 0.6.0.
var Compatibility06 = Property{PropertyKey{Kind: DatabaseSetting, Name: "compatibility"}, "compatibility=0.6"}

// CompatibilityOf returns the setting compatibility of a keyspace's database, or "" if none is stored.
func (c *Catalog) CompatibilityOf(keyspace string) string {
	database := c.DatabaseOf(keyspace)
	if !c.HasDatabase(database) {
		return ""
	}
	_, value, _ := strings.Cut(c.Keyspaces[dbname.Keyspace(database, dbname.Public)].Properties[Compatibility06.Key], "=")
	return value
}

// Upgraded returns the catalog after the cluster version has changed. If the cluster skips release 0.7.0, each database
// gets Compatibility06.
func (c *Catalog) Upgraded(from, to byte, epoch uint64) *Catalog {
	if feature.Meanings07.In(from) || !feature.Compatibility.In(to) || len(c.Databases()) == 0 {
		return c
	}
	e := newEdit(c, &Change{}, epoch)
	for _, k := range c.Keyspaces {
		if k.HasObject(Compatibility06.Key) {
			e.own(k).Properties = withProperties(k.Properties, []Property{Compatibility06})
		}
	}
	e.next.seal()
	return e.next
}

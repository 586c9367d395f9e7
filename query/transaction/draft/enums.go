package draft

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// A change of an enum replaces all its labels, and the copy of them in each column. Only a lock in memory keeps others
// from changing the enum or giving it a column meanwhile, and that lock can be lost.

// publicEnum returns the enum of a name as other clients see it. It has no labels if they see none.
func (d *Draft) publicEnum(keyspace, name string) schema.Enum {
	e := schema.Enum{Keyspace: keyspace, Name: name}
	if k := d.keeper.cluster.Catalog().Public().Keyspaces[keyspace]; k != nil {
		e.Labels = k.Enums[name]
	}
	return e
}

// CheckEnums fails if committing would undo another client's change of an enum, or leave a column with other labels than
// its enum.
func (d *Draft) CheckEnums() error {
	if !d.Pending() {
		return nil
	}
	for _, was := range d.pending.enums {
		if !slices.Equal(was.Labels, d.publicEnum(was.Keyspace, was.Name).Labels) {
			return conflict(fmt.Errorf("type %s was altered", was.Name))
		}
	}
	known := outdatedEnums(d.keeper.cluster.Catalog().Public())
	for declared, name := range outdatedEnums(d.Catalog()) {
		if known[declared] == "" {
			return conflict(fmt.Errorf("type %s was altered, or got a new column", name))
		}
	}
	return nil
}

// outdatedEnums maps the declared types of columns that have other labels than their enum to that enum's name.
func outdatedEnums(catalog *schema.Catalog) map[string]string {
	outdated := map[string]string{}
	for _, k := range catalog.Keyspaces {
		for t := range k.Tables.All() {
			for _, c := range t.Columns {
				e := c.Enum()
				if e == nil {
					continue
				}
				e.Keyspace = cmp.Or(e.Keyspace, k.Name)
				home := catalog.Keyspaces[e.Keyspace]
				if home != nil && home.Enums[e.Name] != nil && !slices.Equal(home.Enums[e.Name], e.Labels) {
					outdated[e.SQLType()] = e.Name
				}
			}
		}
	}
	return outdated
}

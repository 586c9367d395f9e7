package doctor

import (
	"maps"
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// formerOwners finds the databases that may have changed their owner before owners were recorded. OWNER TO then only
// granted all permissions. The finding names no role, because its reader may not be allowed to list them.
func (d *Diagnosis) formerOwners(c *schema.Catalog) {
	d.Checks = append(d.Checks, "former-owner")
	for _, keyspace := range slices.Sorted(maps.Keys(c.Keyspaces)) {
		place := c.Keyspaces[keyspace].Place
		if place.Schema != dbname.Public || c.Roles.OwnerOf(schema.DatabaseResource(place.Database)) != "" {
			continue
		}
		on, owners := schema.KeyspaceResource(keyspace), 0
		for _, name := range c.Roles.Names() {
			if role, _ := c.Roles.Role(name); !role.Superuser && role.HasAllOn(on) {
				owners++
			}
		}
		if owners > 1 {
			d.check("former-owner", true, Warning, place.Database,
				"has no owner, and "+strconv.Itoa(owners)+" roles with all permissions. Before 0.7.0, a former owner kept them",
				"See LIST ALL PERMISSIONS ON KEYSPACE "+keyspace+". Once the upgrade is finished, "+
					"ALTER DATABASE … OWNER TO takes them from all roles but the owner.")
		}
	}
}

package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// PlacedTables returns, by tablespace, the names of the tables that are placed in it, in order.
func PlacedTables(c *schema.Catalog) map[string][]string {
	placed := map[string][]string{}
	for _, ks := range c.Keyspaces {
		for t := range ks.Tables.All() {
			if name, _ := t.Options.Tablespace(); name != "" {
				placed[name] = append(placed[name], t.Keyspace+"."+t.Name)
			}
		}
	}
	for _, tables := range placed {
		slices.Sort(tables)
	}
	return placed
}

// LackedTablespaces returns the names of those that have tables and are not on the node, in order.
func (v *Vitals) LackedTablespaces(placed map[string][]string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(placed)), func(name string) bool {
		return slices.ContainsFunc(v.Tablespaces, func(u storeapi.TablespaceUsage) bool { return u.Name == name })
	})
}

func (d *Diagnosis) tablespaces(c *Cluster) {
	const room = "Free space on that disk, or move a table away with ALTER TABLE … WITH tablespace = 'default'."
	d.Checks = append(d.Checks, "tablespace-missing", "tablespace-full", "tablespace-disk", "tablespace-move")
	placed := PlacedTables(c.Catalog)
	for _, m := range c.Members {
		if m.Vitals == nil {
			continue
		}
		for _, name := range m.Vitals.LackedTablespaces(placed) {
			d.check("tablespace-missing", true, Warning, m.Address,
				fmt.Sprintf("has no tablespace %s, and keeps %s in its data directory", name, strings.Join(placed[name], ", ")),
				"Add "+name+"=DIRECTORY to the node's setting tablespaces, and restart it.")
		}
		for _, u := range m.Vitals.Tablespaces {
			extra := u.Name != schema.DefaultTablespace // the data directory has its own checks
			d.check("tablespace-full", extra && u.Full, Fault, m.Address,
				"has a full disk in tablespace "+u.Name+": it moves no files there, and refuses writes to tables that are placed there whole", room)
			d.check("tablespace-disk", extra && !u.Full && u.Free < u.Total*15/100, Warning, m.Address,
				fmt.Sprintf("has %s of %s free in tablespace %s", humanize.IBytes(u.Free), humanize.IBytes(u.Total), u.Name), room)
			d.check("tablespace-move", !u.Full && u.Error != "", Warning, m.Address,
				"cannot move files to tablespace "+u.Name+": "+u.Error,
				"Check the disk and the permissions of "+u.Dir+". Files that cannot move stay where they are.")
		}
	}
}

package doctor

import "github.com/nodedb/nodedb/vnodes/schema"

func (d *Diagnosis) restores(c *schema.Catalog) {
	d.Checks = append(d.Checks, "restore")
	tables, _ := c.TablesNamed(nil) // it fails only for a name
	for _, t := range tables {
		if t.Options.Restoring() {
			d.check("restore", true, Warning, t.Keyspace+"."+t.Name,
				"keeps its expired data and tombstones, because it is "+t.Options.Comment,
				"If no restore is running, repeat it with the same options and --id. "+
					"If the comment was copied from another table, set the comment and gc_grace_seconds again.")
		}
	}
}

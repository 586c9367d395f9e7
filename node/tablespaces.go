package node

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage/tablespaces"
)

// placementsOf returns the tables that name a tablespace.
func placementsOf(c *schema.Catalog, clock *clock.HLC) map[row.StorageID]tablespaces.Placement {
	all := map[row.StorageID]tablespaces.Placement{}
	for _, t := range c.Having(schema.WithTablespace) {
		name, after := t.Options.Tablespace()
		p := tablespaces.Placement{Tablespace: name}
		if after > 0 {
			p.Before = func() int64 { return t.Series.TickOf(time.UnixMicro(clock.Steady()).Add(-after)) }
		}
		if name == "" {
			continue
		}
		all[t.Storage] = p
		for _, hidden := range c.PlacedWith(t) {
			all[hidden.Storage] = p
		}
	}
	return all
}

// tablespaceWarning names the nodes that lack the tablespace which a schema change sets. The change is not refused, so
// that a backup can be restored to a cluster with other disks.
func (c *cluster) tablespaceWarning(ch *schema.Change, st *metalog.State) string {
	name := ch.Options[schema.OptionTablespace]
	if name == "" || name == schema.DefaultTablespace {
		return ""
	}
	var lacking []string
	reports := c.peers.All(st)
	for i := range st.Members {
		m := &st.Members[i]
		if r, answered := reports[m.ID]; answered && !slices.Contains(r.Tablespaces, name) {
			lacking = append(lacking, m.Address)
		}
	}
	if len(lacking) == 0 {
		return ""
	}
	return fmt.Sprintf("Tablespace %s is not configured on %s, where the table stays in the data directory. "+
		"Add it to the setting tablespaces there.", name, strings.Join(lacking, ", "))
}

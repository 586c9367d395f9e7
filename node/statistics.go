package node

import (
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// TableStatistics returns the sizes and tombstones of a table on this node.
func (c *cluster) TableStatistics(table row.StorageID) storeapi.TableStatistics {
	return c.store.Statistics.Of(table, c.clock.Time())
}

// TableDiskBytes returns the size of a table's SSTables on this node.
func (c *cluster) TableDiskBytes(table row.StorageID) uint64 {
	size, _ := c.store.TableBytes(table) // a table that was dropped meanwhile takes nothing
	return size
}

// notableTables returns the tables about which nodedb doctor warns.
func (c *cluster) notableTables() (notable []doctor.TableVitals) {
	for _, t := range c.Catalog().Stored() {
		if v := doctor.VitalsOf(t, new(c.TableStatistics(t.Storage))); v.Notable() {
			notable = append(notable, v)
		}
	}
	return notable
}

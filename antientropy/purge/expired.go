package purge

import (
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// FreedCellsSince is the cluster version from which rows may have freed cells (row.Free).
const FreedCellsSince = 17

// FreesExpired reports whether replicas free a table's expired values without an agreement.
func FreesExpired(st *metalog.State, t *schema.Table) bool {
	return st.Version >= FreedCellsSince && st.Catalog.MayFreeExpired(t)
}

// freeUpTo returns the row.Purge.FreeUpTo of a sweep that begins at a steady time.
func (p *Purger) freeUpTo(st *metalog.State, t *schema.Table, steady int64) int64 {
	if !FreesExpired(st, t) || p.ClockConfirmed == nil || !p.ClockConfirmed() {
		return 0
	}
	// The clock may have been corrected, and then confirmed, since the steady time was read.
	return time.UnixMicro(min(steady, p.Now())).Unix()
}

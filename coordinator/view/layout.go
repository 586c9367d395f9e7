package view

import (
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// LayoutOf returns a hash of the members and of a table's replicas. Moves of other tables don't change it.
func (v *View) LayoutOf(t *schema.Table) uint64 {
	sum := xxhash.New()
	add := func(nodes []*vnodes.Node) {
		for _, n := range nodes {
			_, _ = sum.Write(n.ID[:]) // it never fails
		}
	}
	add(v.Ring.Nodes())
	if place, _, ok := v.PlacementOf(t); ok {
		for _, r := range place.Ranges() {
			_, _ = fmt.Fprint(sum, r.Range.Upper())
			add(r.Replicas.All())
		}
	}
	return sum.Sum64()
}

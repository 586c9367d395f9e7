package view

import (
	"reflect"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Layout follows the placement of one table, for work that has to begin again when its rows move. The ring's epoch is
// too strict for long work, because every move of another table's spans raises it. The zero Layout is ready for use.
type Layout struct {
	ring        *vnodes.Ring
	replication vnodes.Replication
	since       uint64
}

// Epoch returns the first ring epoch from which all views that it was given have had the same members, and the same
// replicas of the table. The caller passes the current view at each step of its work.
func (l *Layout) Epoch(v *View, t *schema.Table) uint64 {
	if l.ring != nil && l.ring.Epoch() == v.Ring.Epoch() {
		return l.since
	}
	_, replication, _ := v.PlacementOf(t)
	same := func(a, b *vnodes.Node) bool {
		return reflect.DeepEqual(a, b) && !a.State.Moving() && a.Next == nil && l.ring.Status(a.DC) == v.Ring.Status(a.DC)
	}
	stays := replication.From == nil && !replication.Spans.Moving() && reflect.DeepEqual(l.replication, replication)
	if l.ring == nil || !stays || !slices.EqualFunc(l.ring.Nodes(), v.Ring.Nodes(), same) {
		l.since = v.Ring.Epoch()
	}
	l.ring, l.replication = v.Ring, replication
	return l.since
}

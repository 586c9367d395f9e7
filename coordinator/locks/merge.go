package locks

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// smallGrant is below how many rows MergeRows merges a grant, and from how many such grants on.
var smallGrant = sizes.Vary("locks.smallGrant", 32, 2)

// MergeRows replaces the small grants of rows since the last savepoint by one grant for each mode. Memory, renewals and
// the release cost by the grant, so a transaction that locks many rows one by one calls it now and then. The rows stay
// locked throughout.
func (o *Owner) MergeRows(ctx context.Context) {
	type kind struct {
		Request
		grants map[*grant]bool
	}
	var kinds []kind
	o.mu.Lock()
	mark := o.marked
	for _, g := range o.grants[o.firstAfter(mark):] {
		if len(g.names) == 0 || len(g.names) >= smallGrant || !isRow(g.names[0]) {
			continue
		}
		at := slices.IndexFunc(kinds, func(k kind) bool { return k.Mode == g.mode && k.Everywhere == g.everywhere })
		if at < 0 {
			r := Request{Mode: g.mode, Policy: NoWait, Everywhere: g.everywhere}
			at, kinds = len(kinds), append(kinds, kind{r, map[*grant]bool{}})
		}
		k := &kinds[at]
		k.grants[g] = true
		for i, name := range g.names {
			k.Locks = append(k.Locks, rowNamed(g.tables[i], name))
		}
	}
	o.mu.Unlock()
	for _, k := range kinds {
		if len(k.grants) < smallGrant {
			continue
		}
		places := make([]int, len(k.Locks))
		for i := range places {
			places[i] = i
		}
		k.sort(places)
		if _, err := o.acquireRows(ctx, &k.Request, places); err == nil { // otherwise the small grants stay
			o.releaseAfterIf(mark, func(g *grant) bool { return k.grants[g] })
		}
	}
}

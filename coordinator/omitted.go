package coordinator

import (
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// When replicas have omitted different dead entries, a read requests the last firstMargin of them, and marginGrowth
// times as many in each further round. The replicas of a queue differ just before its head.
var (
	firstMargin  = sizes.Vary("coordinator.firstMargin", 32, 1)
	marginGrowth = sizes.Vary("coordinator.marginGrowth", 8, 2)
)

// omitDead lets the replicas omit the dead entries, elements of collections and rows that the caller doesn't need.
func (r *ReadRequest) omitDead(spec *storeapi.ReadSpec) {
	if spec.Clip = r.clips(); r.mayNarrow() {
		spec.Elements = r.Elements
		if r.Equal != nil && !spec.OneRow() && fault.EqualRows.Take() { // one row is cheaper from the row cache
			spec.Equal = r.Equal
		}
	}
	if r.LiveOnly && r.Table.Series == nil && spec.CanOmit() && fault.OmitDead.Take() {
		spec.OmitDead = storeapi.AllDead
	}
}

// clips reports whether replicas are to leave out the range tombstones that a page doesn't overlap. Unlike omitting, it
// also applies to single rows, and to all rounds after a digest mismatch.
func (r *ReadRequest) clips() bool {
	return r.LiveOnly && len(r.Table.Clustering) > 0 && r.Table.Series == nil &&
		r.Spec.CanClip() && fault.ClippedHeaders.Take()
}

// mayNarrow reports whether Elements and Equal apply, which they do to a plain read of one partition.
func (r *ReadRequest) mayNarrow() bool {
	return r.Spec.Key != nil && r.Spec.Match == nil && r.Spec.Nearest == nil && r.Snapshot == nil &&
		!r.Level.IsSerial() && !r.settled && !r.inRound
}

// omittedAlike reports whether all pages lack the same dead entries, and returns the smallest number of them.
// Otherwise the pages can't be merged: an omitted tombstone may cover another page's row, or require a repair.
func omittedAlike(pages []answered) (least int, alike bool) {
	first := row.OmittedOf(pages[0].page)
	least, alike = first.Count, true
	for _, a := range pages[1:] {
		o := row.OmittedOf(a.page)
		least, alike = min(least, o.Count), alike && o.Count == first.Count && o.Sum == first.Sum
	}
	return least, alike
}

package indexing

import (
	"context"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
)

// This file shows the tests, which need a whole engine and so lie outside the package, what they look into.

const (
	FollowAfter        = followAfter
	MergedTermOverhead = mergedTermOverhead
	WalkEvery          = walkEvery
)

type (
	IndexSweep = indexSweep
	TermMerge  = termMerge
)

var (
	EpochChanges    = epochChanges
	MergedTermBytes = &mergedTermBytes
	ParseIndexEntry = parseIndexEntry
	WalkDelay       = walkDelay
	WalkEntries     = walkEntries
	WalkOf          = walkOf
)

func (si *Indexes) Building() (n int)         { return si.building() }
func (x *Indexes) Changes() *indexLog         { return &x.changes }
func (x *Indexes) RowsChecked() *atomic.Int64 { return &x.rowsChecked }
func (x *indexLog) Backlog() int              { return x.backlog }
func (s *indexSweep) NextEntries(x *core.Index, from []byte, m *termMerge) (entries []core.Entry, next []byte, err error) {
	return s.nextEntries(x, from, m)
}
func (s *indexSweep) RemoveStale(id row.StorageID, entries []core.Entry) error {
	return s.removeStale(id, entries)
}
func (x *indexWalk) From() []byte          { return x.from }
func (x *indexWalk) Loaded() bool          { return x.loaded }
func (x *indexWalk) Merge() *termMerge     { return &x.merge }
func (x *indexWalk) Missed() *atomic.Int64 { return &x.missed }
func (x *termMerge) Heads() entryHeap      { return x.heads }

func NewIndexSweep(ctx context.Context, si *Indexes) *indexSweep {
	return &indexSweep{Indexes: si, ctx: ctx, task: new(sched.Task)}
}

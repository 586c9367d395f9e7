package backup

import (
	"bytes"
	"slices"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Without point-in-time recovery, sequences have no change log. Each run of the archive has their positions, which were
// read after its time.

// position returns nil if the run lacks a sequence.
func (r *run) position(t *schema.Table, c *schema.Column) *api.SequencePosition {
	return findPosition(r.Sequences, t, c)
}

func findPosition(positions []*api.SequencePosition, t *schema.Table, c *schema.Column) *api.SequencePosition {
	column := sequence.KeyOf(t, c).Column
	for _, p := range positions {
		if bytes.Equal(p.TableID, t.ID[:]) && p.ColumnID == column && p.Error == "" {
			return p
		}
	}
	return nil
}

// hasSequence reports whether a table is a sequence whose position is in the archive.
func (a *archive) hasSequence(t *schema.Table) bool {
	return t.Options.IsSequence() && slices.ContainsFunc(a.runs, func(r *run) bool { return r.position(t, nil) != nil })
}

// positionsAround returns the last position of a sequence before the time, and the first from then on. Either may be nil.
func (p *pastState) positionsAround(t *schema.Table, c *schema.Column) (before, after *api.SequencePosition) {
	for _, r := range p.runs {
		if found := r.position(t, c); found != nil && r.Time >= p.at {
			return before, found
		} else if found != nil {
			before = found
		}
	}
	return before, nil
}

// floorsOf returns the numbers that a table's sequences must not go on below.
func (p *pastState) floorsOf(t *schema.Table) (floors []api.SequenceFloor) {
	if p.exact[t.Keyspace] != nil {
		return nil
	}
	for _, c := range sequence.ColumnsOf(t) {
		before, after := p.positionsAround(t, c) // the sequence may have been restarted after the time
		for _, position := range []*api.SequencePosition{before, after} {
			if position == nil || position.Next == nil {
				continue
			}
			floor := api.SequenceFloor{Next: *position.Next}
			if c != nil {
				floor.Column = c.Name
			}
			floors = append(floors, floor)
		}
	}
	return floors
}

// noteSequences warns if the archive does not tell how far a table's sequences had come.
func (p *pastState) noteSequences(t *schema.Table) {
	if p.exact[t.Keyspace] != nil {
		return
	}
	for _, c := range sequence.ColumnsOf(t) {
		before, after := p.positionsAround(t, c)
		restarted := after != nil && before != nil && before.Next != nil &&
			(after.Next == nil || sequence.IsBehind(t, c, *after.Next, *before.Next))
		if after == nil || restarted {
			p.note("The archive does not tell how far a sequence of %s had come. It may repeat numbers that are in no column "+
				"which has it as its default: check it, and use setval.", t.FullName())
			return
		}
	}
}

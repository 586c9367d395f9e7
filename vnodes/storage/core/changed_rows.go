package core

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/storage/changed"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// Changed returns the parts of an interval whose rows may have changed since a version, and the current version. The list
// ascends, is disjoint, and belongs to the caller. For an old version, it may include rows between the changed ones.
//
// known is false if the log cannot tell, as for version 0, or while a part of the interval is being replaced. A table's
// writes are noted from the first call on, until there was none for changed.Idle.
//
// Versions are opaque. They stay known across a restart if the table was sealed (changed_rows_saved.go).
func (e *Store) Changed(id row.StorageID, since uint64, in rowkey.Interval) (list []rowkey.Interval, now uint64, known bool) {
	t, err := e.Tables.Load().Find(id)
	if err != nil || e.Failed.Load() != nil {
		return nil, 0, false
	}
	var replaced []vnodes.Range
	state := e.Seals.noteWrites(t).Ask(func() { replaced = t.beingReplaced() })
	for _, r := range replaced {
		for _, part := range keys.Unwrap(r) {
			if !rowkey.OfTokens(part).Clip(in).Empty() {
				return nil, state.Version(), false
			}
		}
	}
	list, known = state.Since(since, in)
	return list, state.Version(), known
}

// noteWrites returns a table's log, which it starts if there is none.
func (s *seals) noteWrites(t *Table) *changed.Log {
	for {
		if c := t.changed.Load(); c != nil {
			return c
		}
		if t.changed.CompareAndSwap(nil, changed.NewLog()) {
			s.wake()
		}
	}
}

// note gives the next position to all that add adds, if the table has a log.
func (s *seals) note(t *Table, add func(*changed.Log)) {
	if c := t.changed.Load(); c != nil && c.Note(add) {
		s.merger.enqueue(t)
	}
}

func (s *seals) noteChanges(tables *TableSet, ms []row.Mutation) {
	logged := make([]*Table, 0, 16)
	for i := range ms {
		t := tables.Get(ms[i].Storage)
		t.Version.raise(ms[i].Token)
		t.Zones.Note(&ms[i])
		if t.changed.Load() != nil && !slices.Contains(logged, t) {
			logged = append(logged, t)
		}
	}
	for _, t := range logged {
		s.note(t, func(c *changed.Log) {
			for i := range ms {
				if ms[i].Storage == t.ID {
					c.AddMutation(&ms[i], t.Memory != nil || t.Series != nil)
				}
			}
		})
	}
}

// BeginReplacing precedes whatever changes the live rows of a range otherwise than by mutations. The caller calls end
// when the change is visible, or has failed.
func (s *seals) BeginReplacing(t *Table, r vnodes.Range) (end func()) {
	resume := s.Dead.Suspend(t.ID)
	s.Lock()
	t.replacing.Store(new(append(slices.Clone(t.beingReplaced()), r)))
	s.breakSeal(t.ID)
	s.Unlock()
	return func() {
		resume()
		t.Version.RaiseAll()
		s.note(t, func(c *changed.Log) {
			for _, part := range keys.Unwrap(r) {
				c.AddTokens(part)
			}
		})
		if t.Series == nil { // or each expired window would cost a count of the table
			t.Zones.Forget(r)
		}
		s.Lock()
		defer s.Unlock()
		all := slices.Clone(t.beingReplaced())
		i := slices.Index(all, r)
		t.replacing.Store(new(slices.Delete(all, i, i+1)))
	}
}

func (t *Table) beingReplaced() []vnodes.Range {
	if ranges := t.replacing.Load(); ranges != nil {
		return *ranges
	}
	return nil
}

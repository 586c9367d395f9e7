package purge

import (
	"cmp"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// hold is what keeps some tokens from an ordinary round. The zero value is nothing.
type hold struct {
	reason    string // why the tokens take no step at all
	replica   string // the address of an absent replica
	minority  bool   // too few replicas are present for a turn
	backdated bool   // clients write with old timestamps, which lowers the limit
	turns     metalog.Turns
}

// holdAt changes the holds of some tokens.
func holdAt(held row.Spans[hold], tokens row.Spans[bool], change func(*hold)) row.Spans[hold] {
	var changed hold
	return row.Combine(held, tokens, func(h hold, chosen bool) hold {
		if changed = h; chosen {
			change(&changed)
		}
		return changed
	})
}

// because gives a reason to a hold that has none.
func because(reason string) func(*hold) {
	return func(h *hold) { h.reason = cmp.Or(h.reason, reason) }
}

// holds returns the holds of a table's tokens.
func (s *purgeSurvey) holds(t *schema.Table) row.Spans[hold] {
	var marked row.Spans[bool]
	for i := range s.reports {
		if r := &s.reports[i]; r.byTable[t.Storage].Marked {
			marked = row.Union(marked, r.marksOf(t.Storage).Tokens)
		}
	}
	if t.Series != nil { // it refuses old writes, so a backfill must find all of its tokens open
		anyMarked := !row.AllHave(marked, row.AllTokens, false)
		marked = row.OneSpan(anyMarked)
	}
	held := holdAt(s.heldRanges(t), marked, func(h *hold) { h.backdated = true })
	held = holdAt(held, row.TokensOf(s.st.Absences.Ranges(t.Storage)...), because(waitStreaming))
	return row.Combine(held, s.st.Turns[t.Storage], func(h hold, turns metalog.Turns) hold {
		h.reason, h.turns = cmp.Or(h.reason, s.heldAll), turns
		return h
	})
}

// heldRanges returns the holds that follow from a table's placement: moves, cleanups and absent replicas.
func (s *purgeSurvey) heldRanges(t *schema.Table) row.Spans[hold] {
	place, id := s.st.Ring.Place(s.st.Catalog.ReplicationOf(t, s.st.Ring)), s.st.PlacementID(t)
	if held, known := s.held[place]; known && id == 0 {
		return held
	}
	var moving, minority []vnodes.Range
	byReplica := map[string][]vnodes.Range{}
	for _, r := range place.Ranges() { // a token that two spans of an ordered table share waits for both
		absent := slices.DeleteFunc(slices.Clone(r.Replicas.Old), func(n *vnodes.Node) bool { return !s.isAbsent[n.ID] })
		if r.Replicas.Moving() {
			moving = append(moving, r.Range)
		} else if len(absent) > 0 {
			byReplica[absent[0].Address] = append(byReplica[absent[0].Address], r.Range)
			if 2*len(absent) >= len(r.Replicas.Old) {
				minority = append(minority, r.Range)
			}
		}
	}
	held := holdAt(nil, row.TokensOf(moving...), because(waitStreaming))
	for i := range s.st.Members {
		m := &s.st.Members[i]
		if moved := s.st.Clearances[m.ID].Moved[id]; moved != nil {
			held = holdAt(held, moved, because(m.Address+waitCleanup))
		}
	}
	held = holdAt(held, row.TokensOf(minority...), func(h *hold) { h.minority = true })
	for _, address := range slices.Sorted(maps.Keys(byReplica)) {
		held = holdAt(held, row.TokensOf(byReplica[address]...), func(h *hold) { h.replica = address })
	}
	s.held[place] = held
	return held
}

// turnOutcome is what a turn of the present members does to a stage.
type turnOutcome struct{ advances, completes bool }

// turnsOfStage is what a turnOutcome depends on.
type turnsOfStage struct {
	turns  metalog.Turns
	agrees bool
}

// takeTurn returns what a turn would do to the stage of a horizon that is in a round.
func (s *purgeSurvey) takeTurn(h row.Horizon, turns metalog.Turns) turnOutcome {
	stage := turnsOfStage{turns, h.Sealed == h.Closed}
	if _, known := s.outcomes[stage]; !known {
		after, completes := turns.After(s.absent, stage.agrees)
		s.outcomes[stage] = turnOutcome{after != turns, completes}
	}
	return s.outcomes[stage]
}

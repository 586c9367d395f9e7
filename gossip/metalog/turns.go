package metalog

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Turns is the progress of a stage of purging whose replicas are not all up at once. In a turn, the members that are
// present do their part of the stage. A pass ends when every member has been present at a turn.
//
// A seal takes one pass. An agreement takes two: the first collects the data of all replicas, and the second
// distributes it. Every turn must include a majority of the replicas, so that it meets the turn before.
//
// The zero value means that no turn was taken.
type Turns struct {
	second  bool
	missing string // the host ids that were absent from all turns of this pass, concatenated to be comparable
}

const hostIDBytes = len(vnodes.HostID{})

// After returns the progress after a turn without some members, and whether that turn completes the stage.
func (t Turns) After(absent []vnodes.HostID, agrees bool) (_ Turns, complete bool) {
	missed := map[vnodes.HostID]bool{}
	for id := range slices.Chunk([]byte(t.missing), hostIDBytes) {
		missed[vnodes.HostID(id)] = true
	}
	var all, again []byte
	for _, id := range absent {
		all = append(all, id[:]...)
		if t == (Turns{}) || missed[id] {
			again = append(again, id[:]...)
		}
	}
	switch {
	case again != nil:
		return Turns{t.second, string(again)}, false
	case agrees && !t.second && all != nil: // the last turn of the first pass is the first of the second
		return Turns{true, string(all)}, false
	}
	return t, true
}

// changeTurns replaces the turns at some tokens of a table, in a state that is under construction and has its own map.
func (s *State) changeTurns(table row.StorageID, tokens row.Spans[bool], change func(Turns) Turns) {
	changed := map[Turns]Turns{} // spans share their strings
	spans := row.Combine(s.Turns[table], tokens, func(t Turns, chosen bool) Turns {
		if !chosen {
			return t
		}
		if _, known := changed[t]; !known {
			changed[t] = change(t)
		}
		return changed[t]
	})
	if row.AllHave(spans, row.AllTokens, Turns{}) {
		delete(s.Turns, table)
	} else {
		s.Turns[table] = spans
	}
}

// restartTurns forgets the turns at tokens whose stage or replicas have changed.
func (s *State) restartTurns(table row.StorageID, tokens row.Spans[bool]) {
	s.changeTurns(table, tokens, func(Turns) Turns { return Turns{} })
}

// A snapshot has the count of tables with turns, and for each its storage id and spans (horizon_spans.go) of:
//
//	| second pass (1) | length of the missing host ids | 16 bytes each |
func appendTurns(dst []byte, t Turns) []byte { return appendText(appendBool(dst, t.second), t.missing) }

func (r *reader) turns() Turns {
	t := Turns{r.bool(), r.text()}
	if len(t.missing)%hostIDBytes != 0 {
		r.fail("missing members")
	}
	return t
}

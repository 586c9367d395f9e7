package metalog

import (
	"bytes"
	"maps"
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

const (
	// maxSpansOfTable and maxSpans bound the spans of one split horizon, and those of all together.
	maxSpansOfTable = 2048
	maxSpans        = 32768
	// MaxReopenedTokens are reopened one by one between two rounds. The next reopening is of the whole table, so that a
	// backfill needs few entries.
	MaxReopenedTokens = 3
)

// Agreement identifies the last stage of a round, which the data directories of its participants have recorded.
type Agreement struct {
	Epoch  uint64 // of its entry
	Round  uint64 // an epoch that rises from round to round
	Purged int64  // a timestamp that it agreed on
}

// Attendance says in which agreement of a table each member last took part.
type Attendance struct {
	Last   Agreement
	Absent map[vnodes.HostID]Agreement // for the members that missed Last
}

// LastAgreement returns the last agreement of a table from which a member was not absent.
func (s *State) LastAgreement(table row.StorageID, member vnodes.HostID) Agreement {
	a, ok := s.Attendance[table]
	if !ok { // every round had all members and all tokens
		h := s.Horizons.Of(table)
		return Agreement{h.Epoch, h.Settled, h.LastPurged()}
	}
	if earlier, absent := a.Absent[member]; absent {
		return earlier
	}
	return a.Last
}

// SpareSpans returns how many more spans a table's horizon may have, and how many all horizons may.
func (s *State) SpareSpans(table row.StorageID) (ofTable, ofAll int) {
	ofAll = maxSpans
	for _, spans := range s.Horizons.Split {
		ofAll -= len(spans)
	}
	return maxSpansOfTable - len(s.Horizons.Spans(table)), ofAll
}

// raiseSpans applies an EntryRaiseSpans or an EntryTurn. Its proposer has left out the ranges that move on its ring.
func raiseSpans(s *State, e *Entry) (*State, error) {
	if e.Ring != s.RingEpoch {
		return nil, invalid("the ring has changed since epoch %d", e.Ring)
	}
	if e.Kind == EntryTurn && (s.Confirmed == 0 || s.Horizons.Epoch > e.Witnessed) { // turns must not overlap
		return nil, invalid("the purge horizons have changed since epoch %d", e.Witnessed)
	}
	next := *s
	next.Turns = map[row.StorageID]row.Spans[Turns]{}
	maps.Copy(next.Turns, s.Turns)
	next.Horizons, next.Attendance = s.Horizons.Next(s.Epoch+1), map[row.StorageID]Attendance{}
	maps.Copy(next.Attendance, s.Attendance)
	for _, r := range e.Raises {
		raised, valid := r.From.Advance(r.To, s.Epoch+1)
		spans := row.Combine(next.Horizons.Spans(r.Table), r.Tokens, func(h row.Horizon, chosen bool) row.Horizon {
			if !chosen {
				return h
			}
			valid = valid && h == r.From
			return raised
		})
		if !valid {
			return nil, invalid("the purge horizon of storage %d has changed, or cannot be set to %d", r.Table, r.To)
		}
		if e.Kind == EntryTurn {
			next.changeTurns(r.Table, r.Tokens, func(t Turns) Turns {
				t, _ = t.After(e.Absent, r.Agrees())
				return t
			})
		} else {
			next.Horizons.Set(r.Table, spans)
			next.restartTurns(r.Table, r.Tokens)
		}
		if r.Agrees() {
			a := Attendance{Agreement{s.Epoch + 1, e.Witnessed, r.To}, map[vnodes.HostID]Agreement{}}
			for _, id := range e.Absent {
				a.Absent[id] = s.LastAgreement(r.Table, id)
			}
			next.Attendance[r.Table] = a
		}
	}
	next.forgetDroppedHorizons()
	maps.DeleteFunc(next.Turns, func(id row.StorageID, _ row.Spans[Turns]) bool { return s.IsDropped(id) })
	return &next, nil
}

// forgetDroppedHorizons changes a state that is under construction, and has its own maps.
func (s *State) forgetDroppedHorizons() {
	for id := range s.Horizons.Tables {
		if _, exists := s.Catalog.TableByStorage(id); !exists {
			s.Horizons.Set(id, nil)
			delete(s.Attendance, id)
		}
	}
}

// reopenToken applies an EntryReopenToken.
func reopenToken(s *State, table row.StorageID, token vnodes.Token) *State {
	spans, lastClose, reopened := s.Horizons.Spans(table), uint64(0), 0
	for _, h := range row.EachSpan(spans) {
		if h.Closed != row.NoDeletion {
			lastClose = max(lastClose, h.Changed)
		}
	}
	for _, h := range row.EachSpan(spans) {
		if h.Changed > lastClose {
			reopened++
		}
	}
	ofTable, ofAll := s.SpareSpans(table)
	if row.ValueAt(spans, token).Closed != row.NoDeletion && (reopened >= MaxReopenedTokens || min(ofTable, ofAll) < 2) {
		return reopen(s, table, row.AllTokens)
	}
	return reopen(s, table, row.OnlyToken(token))
}

// Spans are stored with each distinct value once. Numbers are uvarints.
//
//	| count of values | each value | the ends, as tokens are in an entry | for each end, the index of its value |
func appendSpans[V comparable](dst []byte, spans row.Spans[V], appendValue func([]byte, V) []byte) []byte {
	var values, indexes []byte
	var ends []vnodes.Token
	indexOf := map[V]int{}
	for r, v := range row.EachSpan(spans) {
		if _, seen := indexOf[v]; !seen {
			index := len(indexOf)
			indexOf[v], values = index, appendValue(values, v)
		}
		ends, indexes = append(ends, r.End), appendNumber(indexes, uint64(indexOf[v]))
	}
	dst = append(appendNumber(dst, uint64(len(indexOf))), values...)
	return append(appendTokens(dst, ends), indexes...)
}

func readSpans[V comparable](r *reader, readValue func() V) (spans row.Spans[V]) {
	var values []V
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		values = append(values, readValue())
	}
	last := vnodes.MinToken
	for _, end := range r.tokens() {
		index := r.number(math.MaxUint64)
		if index >= uint64(len(values)) || end <= last {
			r.fail("spans")
			return nil
		}
		spans, last = append(spans, row.Span[V]{End: end, Value: values[index]}), end
	}
	if last != vnodes.MaxToken {
		r.fail("end of spans")
	}
	return spans
}

// An EntryRaiseSpans begins as an EntryHorizons does, and goes on:
//
//	| for each raise, its tokens as spans of 0 or 1 | witnessed epoch | count of absent members | 16 bytes each |
func appendRaisedSpans(dst []byte, e *Entry) []byte {
	for _, r := range e.Raises {
		dst = appendSpans(dst, r.Tokens, appendBool)
	}
	dst = appendNumber(appendNumber(dst, e.Witnessed), uint64(len(e.Absent)))
	for _, id := range e.Absent {
		dst = append(dst, id[:]...)
	}
	return dst
}

func (r *reader) raisedSpans(e *Entry) {
	for i := range e.Raises {
		e.Raises[i].Tokens = readSpans(r, r.bool)
	}
	e.Witnessed = r.number(math.MaxUint64)
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		e.Absent = append(e.Absent, r.id())
	}
}

// A snapshot of version 7 has two lists, each with its count in front. An agreement is epoch, round and purged.
//
//	split horizons  | storage id | spans of horizons (horizon.go) |
//	attendance      | storage id | last agreement | count of absent members | for each: host id (16), agreement |
func appendSplitHorizons(dst []byte, s *State) []byte {
	dst = appendNumber(dst, uint64(len(s.Horizons.Split)))
	for _, id := range slices.Sorted(maps.Keys(s.Horizons.Split)) {
		appendValue := func(dst []byte, h row.Horizon) []byte { return appendHorizon(dst, id, h) }
		dst = appendSpans(appendNumber(dst, uint64(id)), s.Horizons.Split[id], appendValue)
	}
	dst = appendNumber(dst, uint64(len(s.Attendance)))
	byID := func(a, b vnodes.HostID) int { return bytes.Compare(a[:], b[:]) }
	for _, id := range slices.Sorted(maps.Keys(s.Attendance)) {
		a := s.Attendance[id]
		dst = appendNumber(appendAgreement(appendNumber(dst, uint64(id)), a.Last), uint64(len(a.Absent)))
		for _, host := range slices.SortedFunc(maps.Keys(a.Absent), byID) {
			dst = appendAgreement(append(dst, host[:]...), a.Absent[host])
		}
	}
	return dst
}

func (r *reader) splitHorizons(s *State) {
	readValue := func() row.Horizon {
		_, h := r.horizon()
		return h
	}
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		s.Horizons.Set(r.storage(), readSpans(r, readValue))
	}
	s.Attendance = map[row.StorageID]Attendance{}
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		id, a := r.storage(), Attendance{r.agreement(), map[vnodes.HostID]Agreement{}}
		for absent := r.count(); absent > 0 && r.Err == nil; absent-- {
			host := r.id()
			a.Absent[host] = r.agreement()
		}
		s.Attendance[id] = a
	}
}

func appendAgreement(dst []byte, a Agreement) []byte {
	return appendNumber(appendNumber(appendNumber(dst, a.Epoch), a.Round), uint64(a.Purged))
}

func (r *reader) agreement() Agreement {
	return Agreement{r.number(math.MaxUint64), r.number(math.MaxUint64), r.timestamp()}
}

package purge

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// What ranges wait for, besides nodes.
const (
	waitStreaming = "range streaming"
	waitBackdated = "clients that write with old timestamps"
	waitGrace     = "gc_grace_seconds"
	waitRound     = "the next round"
)

// clearance records that all members once answered under a ring, with purging on and without rows or hints of
// earlier rings. While that ring lasts, rounds may leave members out. The zero value is none.
type clearance struct {
	Ring       uint64
	HintWindow time.Duration // the longest max_hint_window of any member
}

// survey is what follows from the members' reports under one state. It has no clock and does no I/O.
type survey struct {
	st      *metalog.State
	reports []report // in the order of st.Members

	absent []vnodes.HostID // the members without a report
	full   []vnodes.HostID // the members whose disks refuse writes
	// away is the address of an absent member that may return with hints and batches; "": there is none.
	away       string
	heldAll    string // what all ranges of all tables wait for; "": nothing
	hintWindow time.Duration
	deferred   map[row.StorageID]bool
	held       map[*vnodes.Placement]row.Spans[string] // caches heldRanges
}

func newSurvey(st *metalog.State, reports []report) *survey {
	s := &survey{st: st, reports: reports, deferred: map[row.StorageID]bool{}}
	s.held = map[*vnodes.Placement]row.Spans[string]{}
	cleared, silent, off := true, "", ""
	for i := range reports {
		r, m := &reports[i], &st.Members[i]
		if r.Off {
			off = m.Address
		}
		if r.err != nil {
			s.absent, silent = append(s.absent, m.ID), m.Address
			if m.State != vnodes.StateRemoving {
				s.away = m.Address
			}
			continue
		}
		if r.More.Full {
			s.full = append(s.full, m.ID)
		}
		cleared = cleared && r.More.Clearance.Ring == st.RingEpoch
		s.hintWindow = max(s.hintWindow, r.More.HintWindow, r.More.Clearance.HintWindow)
		for _, id := range r.More.Deferred {
			s.deferred[id] = true
		}
	}
	switch {
	case off != "":
		s.heldAll = off
	case !bySpans(st) && st.Moving():
		s.heldAll = waitStreaming
	case !bySpans(st), 2*len(s.absent) >= len(reports): // a minority could miss an announcement
		s.heldAll = silent
	case !cleared && s.away != "":
		s.heldAll = s.away + ", which has not confirmed its cleanup since the ring changed"
	}
	return s
}

// bySpans reports whether rounds may leave out ranges and members.
func bySpans(st *metalog.State) bool { return st.Version >= metalog.HorizonSpansSince }

// news returns what the members have to record, or nil if all that answered have it.
func (s *survey) news() *news {
	n := &news{Deferred: slices.Sorted(maps.Keys(s.deferred))}
	switch {
	case slices.ContainsFunc(s.reports, func(r report) bool { return r.Off }):
		n.Clearance = &clearance{}
	case !slices.ContainsFunc(s.reports, func(r report) bool { return r.err != nil || !r.More.CleanedUp }):
		n.Clearance = &clearance{Ring: s.st.RingEpoch}
		for i := range s.reports {
			n.Clearance.HintWindow = max(n.Clearance.HintWindow, s.reports[i].More.HintWindow)
		}
	}
	lacks := func(r report) bool {
		return r.err == nil && (len(r.More.Deferred) < len(n.Deferred) || n.Clearance != nil && r.More.Clearance != *n.Clearance)
	}
	if !bySpans(s.st) || !slices.ContainsFunc(s.reports, lacks) {
		return nil
	}
	return n
}

// heldRanges returns for each token the absent replica or the move that it waits for, or "".
func (s *survey) heldRanges(t *schema.Table) row.Spans[string] {
	place := s.st.Ring.Place(s.st.Catalog.ReplicationOf(t, s.st.Ring))
	held, known := s.held[place]
	if known {
		return held
	}
	ranges := map[string][]vnodes.Range{}
	for _, r := range place.Ranges() { // a token that two spans of an ordered table share waits for both
		replicas := r.Replicas.Old
		if r.Replicas.Moving() {
			ranges[waitStreaming] = append(ranges[waitStreaming], r.Range)
		} else if i := slices.IndexFunc(replicas, s.isAbsent); i >= 0 {
			ranges[replicas[i].Address] = append(ranges[replicas[i].Address], r.Range)
		}
	}
	for _, why := range slices.Sorted(maps.Keys(ranges)) {
		held = holdAlso(held, row.TokensOf(ranges[why]...), why)
	}
	s.held[place] = held
	return held
}

func (s *survey) isAbsent(n *vnodes.Node) bool { return slices.Contains(s.absent, n.ID) }

// holdAlso gives a reason to those of some tokens that have none.
func holdAlso(held row.Spans[string], tokens row.Spans[bool], why string) row.Spans[string] {
	return row.Combine(held, tokens, func(was string, chosen bool) string {
		if chosen {
			return cmp.Or(was, why)
		}
		return was
	})
}

// holds returns for each token of a table what keeps it out of rounds, or "". Tokens with waitBackdated do take part,
// below a lower limit.
func (s *survey) holds(t *schema.Table) row.Spans[string] {
	all := s.heldAll
	// A series table can't be reopened for the hints of a node that was cut off.
	if all == "" && s.away != "" && (s.deferred[t.Storage] || t.Series != nil) {
		all = s.away + ", which may hold logged batches or old writes at ANY"
	}
	held := holdAlso(s.heldRanges(t), row.OneSpan(true), all)
	for i := range s.reports {
		if r := &s.reports[i]; r.byTable[t.Storage].Marked {
			held = holdAlso(held, r.marksOf(t.Storage).Tokens, waitBackdated)
		}
	}
	if bySpans(s.st) && t.Series == nil { // a series table stores its write times relative to one horizon
		return held
	}
	for _, why := range held.All() {
		if all == "" || all == waitBackdated {
			all = cmp.Or(why, all)
		}
	}
	return row.OneSpan(all)
}

// step is what happens next to a span: it rises by one stage, or waits.
type step struct {
	from     row.Horizon
	to       int64
	waitsFor string // "": it rises
}

// tally combines the members' reports of one table. Times are µs.
type tally struct {
	limit, markedLimit     int64 // for the tokens without and with marks
	due, newest, newestDue int64 // as in storage.Census
	pause                  int64 // between two rounds
	watched, swept         bool
	failing                bool // some member's last work on the table has failed
}

func (s *survey) tally(t *schema.Table, grace int64) tally {
	sum := tally{
		limit: row.Never, markedLimit: row.Never, due: row.Never, newest: row.NoDeletion, newestDue: row.NoDeletion,
		pause: grace / marksPerGrace, swept: true,
	}
	for i := range s.reports {
		if s.reports[i].err != nil {
			continue
		}
		r, ok := s.reports[i].byTable[t.Storage]
		sum.limit, sum.markedLimit = min(sum.limit, s.reports[i].marksOf(t.Storage).Elsewhere), min(sum.markedLimit, r.Limit)
		sum.due, sum.pause = min(sum.due, r.Census.Due), max(sum.pause, rest(&r.Census))
		sum.newest, sum.newestDue = max(sum.newest, r.Census.Newest), max(sum.newestDue, r.Census.NewestDue)
		sum.watched = sum.watched || r.Watched
		sum.failing = sum.failing || r.Problem != ""
		if s.reports[i].More.Full && r.Problem != "" { // it may have no room to sweep
			continue
		}
		sum.swept = sum.swept && ok && r.Swept >= s.st.Horizons.Of(t.Storage).Epoch
	}
	return sum
}

// plan returns the next step of each span of a table. sinceClose is the time since its last round began.
//
// Spans that were held converge again: a round begins only when all earlier ones have ended or are held, and then
// includes every span that it can raise.
func (s *survey) plan(t *schema.Table, grace, sinceClose int64) row.Spans[step] {
	sum, horizons := s.tally(t, grace), s.st.Horizons.Spans(t.Storage)
	unfinished, worthwhile := false, false
	steps := row.Combine(horizons, s.holds(t), func(h row.Horizon, held string) step {
		next, limit := s.stepOf(t, &sum, h, held)
		// An unannounced hint becomes a new write. It has to expire before the tombstones that have followed it go.
		agrees := next.waitsFor == "" && h.Agreed < h.Sealed
		if agrees && s.away != "" && sinceClose < s.hintWindow.Microseconds() {
			next.waitsFor = s.waitHints()
		}
		if next.waitsFor == "" {
			unfinished = unfinished || h.InRound()
			worthwhile = worthwhile || !h.InRound() && limit > h.Agreed+sum.pause
		}
		return next
	})
	if len(s.full) > 0 && bySpans(s.st) && t.Series == nil {
		var others bool
		steps, others = s.fullRangesLast(t, steps)
		unfinished = others || unfinished && !sum.failing
	}
	// The counts are of whole tables, so the tombstones of held spans would start round after round in the others.
	begins := worthwhile && !unfinished && (len(horizons) == 1 || sinceClose >= sum.pause)
	return row.MapSpans(steps, func(next step) step {
		if next.waitsFor == "" && !next.from.InRound() && !begins {
			next.waitsFor = waitRound
		}
		return next
	})
}

// fullRangesLast lets the ranges with a full replica wait while the other ranges finish a round, and reports whether
// they do. A full replica refuses hints and repairs, which would fail the step of the whole table. Its ranges still get
// their turn, because purging may be what frees its disk.
func (s *survey) fullRangesLast(t *schema.Table, steps row.Spans[step]) (_ row.Spans[step], others bool) {
	var ranges []vnodes.Range
	for _, r := range s.st.Ring.Place(s.st.Catalog.ReplicationOf(t, s.st.Ring)).Ranges() {
		if slices.ContainsFunc(s.full, r.Replicas.Contains) {
			ranges = append(ranges, r.Range)
		}
	}
	postponed := row.Combine(steps, row.TokensOf(ranges...), func(next step, full bool) step {
		switch {
		case next.waitsFor != "" || !next.from.InRound():
		case full:
			next.waitsFor = "a replica whose disk is full"
		default:
			others = true
		}
		return next
	})
	if others {
		return postponed, true
	}
	return steps, false
}

func (s *survey) waitHints() string {
	return s.away + ", until its hints are older than max_hint_window"
}

// stepOf returns the step that a span could take, and the highest timestamp that it may be closed to.
func (s *survey) stepOf(t *schema.Table, sum *tally, h row.Horizon, held string) (next step, limit int64) {
	limit, limitedBy, hintsExpired := sum.limit, waitGrace, row.Never
	if held == waitBackdated {
		limit, limitedBy, held = sum.markedLimit, waitBackdated, ""
	}
	if s.away != "" { // at ANY, its hint may be the only copy of a write
		hintsExpired = sum.limit - s.hintWindow.Microseconds()
	}
	if sum.due <= limit && hintsExpired < limit {
		limit, limitedBy = hintsExpired, s.waitHints()
	}
	next = step{from: h, to: h.Closed}
	switch {
	case held != "":
		next.waitsFor = held
	case h.Sealed < h.Closed && h.Closed > hintsExpired:
		next.waitsFor = s.waitHints()
	case h.InRound():
	case t.Options.Restoring(): // one replica's tombstone has to be there when another's older row comes
		next.waitsFor = "the end of a restore"
	case !sum.swept:
		next.waitsFor = "the tombstone sweep"
	case sum.due > limit:
		next.waitsFor = limitedBy
	case !sum.watched:
		next.waitsFor = waitGrace
	default:
		if next.to = sum.target(limit); next.to <= h.Agreed {
			next.waitsFor = waitRound
		}
	}
	return next, limit
}

// target returns the timestamp of a new round. To close more of the past would purge nothing more.
func (t *tally) target(limit int64) int64 {
	newest := t.newest
	if newest > limit {
		newest = t.newestDue
	}
	return min(limit, max(newest, t.due)) // an expiry that was still ahead at the last count is in due alone
}

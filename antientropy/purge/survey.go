package purge

import (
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
	waitSpans     = "a time when fewer nodes are down"
)

// These follow the address of a node.
const (
	waitCleanup  = ", which has not confirmed its cleanup since the ring changed"
	waitDeferred = ", which may hold logged batches or old writes at ANY"
)

// purgeSurvey is what follows from the members' reports under one state. It has no clock and does no I/O.
type purgeSurvey struct {
	st      *metalog.State
	reports []report // in the order of st.Members

	absent   []vnodes.HostID // the members without a report
	isAbsent map[vnodes.HostID]bool
	full     []vnodes.HostID // the members whose disks refuse writes
	// away is the address of an absent member that may return with hints and batches; "": there is none.
	away       string
	heldAll    string // what all ranges of all tables wait for; "": nothing
	hintWindow time.Duration
	deferred   map[row.StorageID]bool
	majority   bool   // enough members have answered to know of every announcement
	delivered  uint64 // the lowest metalog.Clearance.Delivered

	held     map[*vnodes.Placement]row.Spans[hold] // caches heldRanges
	outcomes map[turnsOfStage]turnOutcome          // caches takeTurn
}

func newSurvey(st *metalog.State, reports []report) *purgeSurvey {
	s := &purgeSurvey{
		st: st, reports: reports, deferred: map[row.StorageID]bool{}, isAbsent: map[vnodes.HostID]bool{},
		held: map[*vnodes.Placement]row.Spans[hold]{}, outcomes: map[turnsOfStage]turnOutcome{},
	}
	for _, id := range st.Deferred {
		s.deferred[id] = true
	}
	var uncleared, silent, off string
	for i := range reports {
		r, m := &reports[i], &st.Members[i]
		window := st.Clearances[m.ID].HintWindow
		s.hintWindow = max(s.hintWindow, window, r.More.HintWindow)
		if r.Off {
			off = m.Address
		}
		if r.err != nil {
			s.absent, s.isAbsent[m.ID], silent = append(s.absent, m.ID), true, m.Address
			if m.State != vnodes.StateRemoving {
				if s.away = m.Address; window == 0 {
					uncleared = m.Address
				}
			}
			continue
		}
		if r.More.Full {
			s.full = append(s.full, m.ID)
		}
		for _, id := range r.More.Deferred {
			s.deferred[id] = true
		}
	}
	_, s.delivered = st.ConfirmedByAll()
	s.majority = s.hearsMajority()
	switch {
	case off != "":
		s.heldAll = off
	case !s.majority:
		s.heldAll = silent
	case uncleared != "":
		s.heldAll = uncleared + waitCleanup
	}
	return s
}

// hearsMajority reports whether more than half of the members have answered, so that no announcement is missed. That
// must also hold without the new members, because an announcement may be older than they are.
func (s *purgeSurvey) hearsMajority() bool {
	known, absent := 0, 0
	for id, c := range s.st.Clearances {
		if c.HintWindow != 0 {
			if known++; s.isAbsent[id] {
				absent++
			}
		}
	}
	return 2*len(s.absent) < len(s.reports) && (s.away == "" || absent == 0 || 2*absent < known)
}

// step is what happens next to a span: it rises by one stage, or waits.
type step struct {
	from     row.Horizon
	to       int64
	waitsFor string // "": it rises
	turn     bool   // the present members do their part, but the stage needs further turns
}

// tally combines the members' reports of one table. Times are µs.
type tally struct {
	limit, markedLimit     int64 // for the tokens without and with marks
	due, newest, newestDue int64 // as in storeapi.Census
	pause                  int64 // between two rounds
	watched, swept         bool
	failing                bool // some member's last work on the table has failed
}

func (s *purgeSurvey) tally(t *schema.Table, grace int64) tally {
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
func (s *purgeSurvey) plan(t *schema.Table, grace, sinceClose int64) row.Spans[step] {
	sum, horizons := s.tally(t, grace), s.st.Horizons.Spans(t.Storage)
	unfinished, worthwhile := false, false
	steps := row.Combine(horizons, s.holds(t), func(h row.Horizon, held hold) step {
		next := step{from: h, to: h.Closed, waitsFor: held.reason}
		switch {
		case held.reason != "":
		case h.InRound():
			next = s.continueRound(t, &sum, h, held, sinceClose)
			unfinished = unfinished || next.waitsFor == "" || held.replica == ""
		default:
			var limit int64
			next, limit = s.beginRound(t, &sum, h, held)
			worthwhile = worthwhile || next.waitsFor == "" && limit > h.Agreed+sum.pause
		}
		return next
	})
	if len(s.full) > 0 {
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
func (s *purgeSurvey) fullRangesLast(t *schema.Table, steps row.Spans[step]) (_ row.Spans[step], others bool) {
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

func (s *purgeSurvey) waitHints() string {
	return s.away + ", until its hints are older than max_hint_window"
}

// hintsExpired returns the timestamp up to which no hint of an ordinary write is left on or for an absent member. At
// ANY, such a hint may be the only copy of its write.
func (s *purgeSurvey) hintsExpired(sum *tally) int64 {
	if s.away == "" {
		return row.Never
	}
	return sum.limit - s.hintWindow.Microseconds()
}

// undelivered returns the address of a member that has yet to confirm a round's close. It prefers an absent member.
func (s *purgeSurvey) undelivered(h row.Horizon) (address string) {
	for i := range s.st.Members {
		m := &s.st.Members[i]
		if m.State != vnodes.StateRemoving && s.st.Clearances[m.ID].Delivered < closeEpoch(h) {
			if address = m.Address; s.isAbsent[m.ID] {
				break
			}
		}
	}
	return address
}

// continueRound returns the step of a span that is in a round.
func (s *purgeSurvey) continueRound(t *schema.Table, sum *tally, h row.Horizon, held hold, sinceClose int64) step {
	next, seals := step{from: h, to: h.Closed}, h.Sealed < h.Closed
	switch {
	case s.away == "", s.delivered >= closeEpoch(h):
	case seals && (s.deferred[t.Storage] || t.Series != nil): // a series table can't be reopened for late hints
		next.waitsFor = s.undelivered(h) + waitDeferred
	case seals && h.Closed > s.hintsExpired(sum):
		next.waitsFor = s.waitHints()
	case !seals && sinceClose < s.hintWindow.Microseconds():
		// An unannounced hint becomes a new write. It has to expire before the tombstones that have followed it go.
		next.waitsFor = s.waitHints()
	}
	if next.waitsFor == "" && held.replica != "" {
		if turn := s.takeTurn(h, held.turns); held.minority || !turn.advances && !turn.completes {
			next.waitsFor = held.replica
		} else {
			next.turn = !turn.completes
		}
	}
	return next
}

// beginRound returns the close of a span, and the highest timestamp that it may be closed to. A close needs no replica.
func (s *purgeSurvey) beginRound(t *schema.Table, sum *tally, h row.Horizon, held hold) (next step, limit int64) {
	limit, limitedBy := sum.limit, waitGrace
	if held.backdated {
		limit, limitedBy = sum.markedLimit, waitBackdated
	}
	if expired := s.hintsExpired(sum); sum.due <= limit && expired < limit {
		limit, limitedBy = expired, s.waitHints()
	}
	next = step{from: h, to: h.Closed}
	switch {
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

package purge

import (
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/row"
)

// hintMark follows the hints that were pending at one moment.
type hintMark struct {
	epoch uint64      // for which the hints were marked
	gone  func() bool // the result of Node.MarkHints; nil: there is no mark
}

// olderHintsGone reports whether this node has no hints left from before a ring. Such a hint may be for any range,
// whoever its target is, and may be older than announcements.
func (p *Purger) olderHintsGone(ring uint64) bool {
	drained := p.Node.CleanedUp(ring) // the requests of older rings have ended
	p.mu.Lock()
	defer p.mu.Unlock()
	mark := &p.mu.olderHints
	if drained && mark.epoch < ring {
		*mark = hintMark{ring, p.Node.MarkHints()}
	}
	return mark.epoch == ring && mark.gone()
}

// delivered returns this node's metalog.Clearance.Delivered. Once all members have drained an epoch, no further batch
// for its closes can arrive here. Batches come before hints, because their replay leaves hints.
func (p *Purger) delivered(st *metalog.State, batched []row.StorageID) uint64 {
	drained, _ := st.ConfirmedByAll()
	recorded := st.Clearances[p.Self].Delivered
	replayed := drained > recorded && !slices.ContainsFunc(batched, func(id row.StorageID) bool {
		return p.Node.Replayed(id, st.Horizons.Of(id)) != nil
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	mark := &p.mu.closedHints
	done := func() bool { return mark.gone == nil || mark.gone() }
	if done() {
		p.mu.delivered = mark.epoch
		if replayed && drained > mark.epoch {
			*mark = hintMark{drained, p.Node.MarkHints()}
		}
	}
	if done() {
		p.mu.delivered = mark.epoch
	}
	return p.mu.delivered
}

// closeEpoch returns the epoch that members confirm for a round. A close before cluster version 17 may have recorded
// none, but it precedes all confirmations.
func closeEpoch(h row.Horizon) uint64 { return max(h.Changed, 1) }

// newestClose returns the closeEpoch of the newest unfinished round, or 0.
func newestClose(st *metalog.State) (epoch uint64) {
	for id := range st.Horizons.Tables {
		for _, h := range row.EachSpan(st.Horizons.Spans(id)) {
			if h.InRound() {
				epoch = max(epoch, closeEpoch(h))
			}
		}
	}
	return epoch
}

// confirmations returns the entry that records what the reports add to the metadata, or nil. Drained and delivered
// epochs cause an entry only while a round may need them.
func (s *purgeSurvey) confirmations() *metalog.Entry {
	e := &metalog.Entry{Kind: metalog.EntryConfirm, Ring: s.st.RingEpoch}
	var awaited uint64
	if s.away != "" {
		awaited = newestClose(s.st)
	}
	for i := range s.reports {
		r, id := &s.reports[i], s.st.Members[i].ID
		was, cleared := s.st.Clearances[id]
		e.Deferred = append(e.Deferred, unpublished(s.st, r.More.Deferred)...)
		if r.Off && was.HintWindow != 0 {
			e.Confirmations = append(e.Confirmations, metalog.Confirmation{Member: id})
		}
		if r.err != nil || !s.majority || !cleared && (!r.More.CleanedUp || !r.More.OlderHintsGone) {
			continue
		}
		advanced := was.Drained < awaited || was.Delivered < min(awaited, r.More.Delivered)
		if advanced || was.HintWindow != r.More.HintWindow || r.More.CleanedUp && len(was.Moved) > 0 {
			e.Confirmations = append(e.Confirmations, metalog.Confirmation{
				Member: id, HintWindow: r.More.HintWindow, CleanedUp: r.More.CleanedUp,
				Drained: s.st.Epoch, Delivered: r.More.Delivered,
			})
		}
	}
	if len(e.Confirmations)+len(e.Deferred) == 0 {
		return nil
	}
	slices.Sort(e.Deferred)
	e.Deferred = slices.Compact(e.Deferred)
	return e
}

package metalog

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Clearance is what purging may assume of a member while that member is absent. A member gets its clearance when it is
// added, or else when it first confirms that it has no rows or hints of earlier rings.
// antientropy/purge/DESIGN.md says how rounds use it.
type Clearance struct {
	// HintWindow is the member's max_hint_window. It is 0 until the member has answered, and while it has purging off.
	HintWindow time.Duration
	// Drained is an epoch that the member has applied. Its requests under older horizons have ended.
	Drained uint64
	// Delivered is an epoch that all members had drained, after which this one delivered its batches and hints.
	Delivered uint64
	// Moved has the tokens that the member has gained or lost since its last cleanup, by PlacementID.
	Moved map[row.StorageID]row.Spans[bool]
}

// Confirmation creates or updates a member's Clearance.
type Confirmation struct {
	Member             vnodes.HostID
	HintWindow         time.Duration
	Drained, Delivered uint64
	CleanedUp          bool // under the ring of the entry
}

// PlacementID returns the storage id of a table that has a placement of its own, and 0 for all other tables.
func (s *State) PlacementID(t *schema.Table) row.StorageID {
	if rep := s.Catalog.ReplicationOf(t, s.Ring); rep.Everywhere || rep.Spans != nil {
		return t.Storage
	}
	return 0
}

// ConfirmedByAll returns the lowest Drained and the lowest Delivered of the members that may return.
func (s *State) ConfirmedByAll() (drained, delivered uint64) {
	drained, delivered = s.Epoch, s.Epoch
	for i := range s.Members {
		if m := &s.Members[i]; m.State != vnodes.StateRemoving {
			c := s.Clearances[m.ID]
			drained, delivered = min(drained, c.Drained), min(delivered, c.Delivered)
		}
	}
	return drained, delivered
}

// confirm applies an EntryConfirm.
func confirm(s *State, e *Entry) *State {
	next := *s
	next.Confirmed, next.Clearances = s.Epoch+1, map[vnodes.HostID]Clearance{}
	maps.Copy(next.Clearances, s.Clearances)
	for _, news := range e.Confirmations {
		c, cleared := s.Clearances[news.Member]
		cleanedUp := news.CleanedUp && e.Ring == s.RingEpoch
		if _, member := s.Member(news.Member); !member || !cleared && !cleanedUp {
			continue
		}
		c.HintWindow = news.HintWindow
		c.Drained, c.Delivered = max(c.Drained, news.Drained), max(c.Delivered, news.Delivered)
		if cleanedUp {
			c.Moved = nil
		}
		next.Clearances[news.Member] = c
	}
	next.Deferred = slices.DeleteFunc(slices.Concat(s.Deferred, e.Deferred), s.IsDropped)
	slices.Sort(next.Deferred)
	next.Deferred = slices.Compact(next.Deferred)
	return &next
}

// IsDropped reports whether a storage id belonged to a table that was dropped or truncated.
func (s *State) IsDropped(id row.StorageID) bool {
	_, exists := s.Catalog.TableByStorage(id)
	return !exists && id <= s.Catalog.Highest
}

// followRing updates the clearances and turns of a state under construction, whose ring replaces that of before. It
// notes every move of the old ring, whether that move has ended, was cancelled or goes on.
func (s *State) followRing(before State) {
	s.Clearances = make(map[vnodes.HostID]Clearance, len(s.Members))
	for i := range s.Members {
		m := &s.Members[i]
		if c, cleared := before.Clearances[m.ID]; cleared {
			c.Moved = maps.Clone(c.Moved)
			maps.DeleteFunc(c.Moved, func(id row.StorageID, _ row.Spans[bool]) bool { return id != 0 && s.IsDropped(id) })
			s.Clearances[m.ID] = c
		} else if _, old := before.Member(m.ID); !old {
			s.Clearances[m.ID] = Clearance{Drained: before.Epoch, Delivered: before.Epoch}
		}
	}
	if !before.Moving() {
		return
	}
	s.Turns = maps.Clone(s.Turns)
	ring, moving := before.withRing().Ring, map[*vnodes.Placement]row.Spans[bool]{}
	for _, t := range before.Catalog.Stored() {
		place := ring.Place(before.Catalog.ReplicationOf(t, ring))
		if id := before.PlacementID(t); id != 0 || moving[place] == nil {
			moving[place] = s.noteMoves(id, place)
		}
		s.restartTurns(t.Storage, moving[place])
	}
}

// noteMoves adds the moving ranges of a placement to the clearances of their arriving and departing replicas. It
// returns the tokens of all moving ranges.
func (s *State) noteMoves(id row.StorageID, place *vnodes.Placement) row.Spans[bool] {
	var all []vnodes.Range
	byMember := map[vnodes.HostID][]vnodes.Range{}
	for _, r := range place.Ranges() {
		if !r.Replicas.Moving() {
			continue
		}
		all = append(all, r.Range)
		for _, n := range r.Replicas.All() {
			if vnodes.Includes(r.Replicas.Old, n.ID) != vnodes.Includes(r.Replicas.New, n.ID) {
				byMember[n.ID] = append(byMember[n.ID], r.Range)
			}
		}
	}
	for member, ranges := range byMember {
		if c, cleared := s.Clearances[member]; cleared {
			if c.Moved == nil {
				c.Moved = map[row.StorageID]row.Spans[bool]{}
			}
			c.Moved[id] = row.Union(c.Moved[id], row.TokensOf(ranges...))
			s.Clearances[member] = c
		}
	}
	return row.TokensOf(all...)
}

// An EntryConfirm has these bytes. Numbers are uvarints, and each list has its count in front.
//
//	| ring epoch | deferred storage ids | confirmations |
//	confirmation  | host id (16) | hint window in ns | drained | delivered | cleaned up (1) |
func appendConfirmations(dst []byte, e *Entry) []byte {
	dst = appendStorageIDs(appendNumber(dst, e.Ring), e.Deferred)
	dst = appendNumber(dst, uint64(len(e.Confirmations)))
	for _, c := range e.Confirmations {
		dst = appendNumber(append(dst, c.Member[:]...), uint64(c.HintWindow))
		dst = appendBool(appendNumber(appendNumber(dst, c.Drained), c.Delivered), c.CleanedUp)
	}
	return dst
}

func (r *reader) confirmations(e *Entry) {
	e.Ring, e.Deferred = r.epoch(), r.storageIDs()
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		e.Confirmations = append(e.Confirmations, Confirmation{r.id(), r.duration(), r.epoch(), r.epoch(), r.bool()})
	}
}

// A snapshot stores clearances in the same way:
//
//	| confirmed epoch | deferred storage ids | for each member: 0, or 1 and its clearance |
//	clearance  | hint window in ns | drained | delivered | for each placement id: the id, spans of 0 or 1 |
func appendClearances(dst []byte, s *State) []byte {
	dst = appendStorageIDs(appendNumber(dst, s.Confirmed), s.Deferred)
	for i := range s.Members {
		c, cleared := s.Clearances[s.Members[i].ID]
		if dst = appendBool(dst, cleared); cleared {
			dst = appendNumber(appendNumber(appendNumber(dst, uint64(c.HintWindow)), c.Drained), c.Delivered)
			dst = appendSpansByID(dst, c.Moved, appendBool)
		}
	}
	return dst
}

func (r *reader) clearances(s *State) {
	s.Confirmed, s.Deferred, s.Clearances = r.epoch(), r.storageIDs(), map[vnodes.HostID]Clearance{}
	for i := range s.Members {
		if r.bool() {
			s.Clearances[s.Members[i].ID] = Clearance{r.duration(), r.epoch(), r.epoch(), readSpansByID(r, r.bool)}
		}
	}
}

func (r *reader) epoch() uint64 { return r.number(math.MaxUint64) }

func (r *reader) duration() time.Duration { return time.Duration(r.number(math.MaxInt64)) }

func appendStorageIDs(dst []byte, ids []row.StorageID) []byte {
	dst = appendNumber(dst, uint64(len(ids)))
	for _, id := range ids {
		dst = appendNumber(dst, uint64(id))
	}
	return dst
}

func (r *reader) storageIDs() (ids []row.StorageID) {
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		ids = append(ids, r.storage())
	}
	return ids
}

func appendSpansByID[V comparable](dst []byte, all map[row.StorageID]row.Spans[V], add func([]byte, V) []byte) []byte {
	dst = appendNumber(dst, uint64(len(all)))
	for _, id := range slices.Sorted(maps.Keys(all)) {
		dst = appendSpans(appendNumber(dst, uint64(id)), all[id], add)
	}
	return dst
}

func readSpansByID[V comparable](r *reader, readValue func() V) map[row.StorageID]row.Spans[V] {
	all := map[row.StorageID]row.Spans[V]{}
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		id := r.storage()
		all[id] = readSpans(r, readValue)
	}
	return all
}

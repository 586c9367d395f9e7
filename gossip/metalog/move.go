package metalog

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// moveSteps are the legal steps of members in an EntryMove. What is removing stays so: others have its ranges, and it may have missed writes since.
var moveSteps = map[vnodes.NodeState][]vnodes.NodeState{
	vnodes.StateWaiting:     {vnodes.StateJoining},
	vnodes.StateJoining:     {vnodes.StateWaiting},
	vnodes.StateJoiningRead: {vnodes.StateWaiting},
	vnodes.StateNormal:      {vnodes.StateLeaving, vnodes.StateRemoving},
	vnodes.StateLeaving:     {vnodes.StateNormal, vnodes.StateRemoving},
	vnodes.StateLeavingRead: {vnodes.StateNormal, vnodes.StateRemoving},
}

// move begins moves, all of an entry at once or none. Those that are under way go on: the old owners stay what they are until EntrySettle, so any number can begin meanwhile.
func move(s *State, e *Entry) (next *State, target schema.Target, err error) {
	next = s.topology()
	for i := range e.Steps { // who goes first: the tokens of a removed member may be another's
		if err := next.step(&e.Steps[i]); err != nil {
			return nil, target, err
		}
	}
	if err := next.checkNew(); err != nil {
		return nil, target, err
	}
	if len(e.Change) == 0 {
		if len(e.Steps) == 0 {
			return nil, target, invalid("the topology change has no steps")
		}
		return next, target, nil
	}
	ch, err := schema.DecodeChange(e.Change)
	switch {
	case err != nil:
		return nil, target, fmt.Errorf("%w: change at epoch %d: %w", ErrUnknown, s.Epoch+1, err)
	case ch.More.Spans != nil:
		next, err = moveSpans(s, next, ch)
		return next, target, err
	case ch.Op != schema.AlterKeyspace:
		return nil, target, invalid("ALTER KEYSPACE is the only schema change that can move token ranges")
	}
	before, known := s.Catalog.Keyspace(ch.Keyspace)
	catalog, target, err := s.Catalog.Apply(ch, s.Epoch+1)
	if err != nil {
		return nil, target, err
	}
	if known && target != (schema.Target{}) {
		catalog = catalog.MoveFrom(before, s.Epoch+1)
	}
	if len(e.Steps) == 0 && !s.Catalog.Moving() && !catalog.Moving() { // no range changes owners
		same := *s
		next = &same
	}
	next.Catalog = catalog
	return next, target, nil
}

// step changes one member of a state that is being made.
func (s *State) step(step *Step) error {
	i, ok := s.search(step.Host)
	if !ok {
		return invalid("%s is not a member of the cluster", step.Host)
	}
	m := &s.Members[i]
	switch {
	case m.State != step.From:
		return invalid("%s is %s, not %s", m.Address, m.State, step.From)
	case step.Place != nil:
		return m.resettle(step)
	case !slices.Contains(moveSteps[m.State], step.To):
		return invalid("%s can't go from %s to %s", m.Address, m.State, step.To)
	case step.To != vnodes.StateJoining && len(step.Tokens) > 0:
		return invalid("%s is assigned tokens but is not joining", m.Address)
	}
	m.State, m.Next = step.To, nil
	switch step.To {
	case vnodes.StateWaiting:
		m.Tokens = nil
	case vnodes.StateJoining:
		if len(step.Tokens) != m.Weight {
			return invalid("%d tokens for a member that requested %d", len(step.Tokens), m.Weight)
		}
		m.Tokens = step.Tokens
	}
	return nil
}

// resettle gives a member a place: at once if it had none, else once its ranges have moved.
func (m *Member) resettle(step *Step) error {
	p := step.Place
	switch {
	case p.Rack == "" || p.Weight < 0 || p.Weight > maxTokens || len(p.Tokens) > maxTokens || (p.Weight == 0) != (len(p.Tokens) == 0) || len(step.Tokens) > 0:
		return invalid("%s can't be in rack %q with weight %d and %d tokens", m.Address, p.Rack, p.Weight, len(p.Tokens))
	case step.From == vnodes.StateNormal && step.To == vnodes.StateNormal:
		if m.Next = p; p.Equal(m.Now()) {
			m.Next = nil
		}
		return nil
	case step.From != vnodes.StateWaiting || step.To != vnodes.StateJoining && (step.To != vnodes.StateNormal || p.Weight > 0):
		return invalid("%s can't go from %s to %s while its rack or weight is set", m.Address, step.From, step.To)
	}
	m.State, m.Rack, m.Weight, m.Tokens = step.To, p.Rack, p.Weight, p.Tokens
	return nil
}

// checkNew looks at the ring that ranges move to: somebody has to be on it, and no two members with one token. Who leaves may come back to its own, unless others inherit them.
func (s *State) checkNew() error {
	type holder struct {
		address string
		next    bool
	}
	owner := map[vnodes.Token]holder{}
	for _, leaving := range []bool{false, true} {
		for i := range s.Members {
			m := &s.Members[i]
			if m.State == vnodes.StateRemoving || leaving != (m.State == vnodes.StateLeaving || m.State == vnodes.StateLeavingRead) {
				continue
			}
			tokens := m.Then().Tokens
			for k, t := range tokens {
				if t == vnodes.MinToken || k > 0 && tokens[k-1] >= t {
					return invalid("tokens must be in ascending order and greater than the minimum token")
				}
				if other, taken := owner[t]; taken && (!leaving || !other.next) {
					return invalid("token %d belongs to %s and to %s", t, other.address, m.Address)
				}
				owner[t] = holder{m.Address, m.Next != nil}
			}
		}
	}
	if !slices.ContainsFunc(s.Members, func(m Member) bool { return m.State == vnodes.StateNormal && len(m.Then().Tokens) > 0 }) && !s.replacesAllReplicas() {
		return invalid("no normal member would be left to take over the token ranges")
	}
	return nil
}

// replacesAllReplicas reports whether every member that owned tokens is permanently lost, and a joining member takes
// over. Older releases refuse that.
func (s *State) replacesAllReplicas() bool {
	survives := func(m Member) bool { return m.OnOldRing() && m.State != vnodes.StateRemoving }
	return s.Has(feature.ReplacingAllReplicas) && !slices.ContainsFunc(s.Members, survives) && s.hasNewRing()
}

// hasNewRing reports whether any member owns tokens once all moves have ended.
func (s *State) hasNewRing() bool {
	return slices.ContainsFunc(s.Members, func(m Member) bool { return m.OnNewRing() })
}

// Moving reports whether any ranges change owners.
func (s *State) Moving() bool {
	return s.Catalog.Moving() || s.Catalog.SpansMoving() ||
		slices.ContainsFunc(s.Members, func(m Member) bool { return m.State.Moving() || m.Next != nil })
}

// settle ends the moves of a ring: who joined is normal, who left or was removed is no member any more.
func settle(s *State, ring uint64, debts row.Absences) (*State, error) {
	switch {
	case !s.Moving():
		return nil, invalid("no topology change is in progress")
	case ring != s.RingEpoch:
		return nil, invalid("the ring is at epoch %d, not %d", s.RingEpoch, ring)
	case s.Datacenters.SuspendMoves():
		return nil, invalid("the topology change is suspended while a datacenter is withdrawing, returning or paused")
	}
	next := s.topology()
	next.Members = next.Members[:0]
	next.Voters, next.Removed = nil, slices.Clip(s.Removed)
	for i := range s.Members {
		m := s.Members[i]
		switch m.State {
		case vnodes.StateLeaving, vnodes.StateLeavingRead, vnodes.StateRemoving:
			next.Removed = append(next.Removed, m.ID)
			continue
		case vnodes.StateJoining, vnodes.StateJoiningRead:
			m.State = vnodes.StateNormal
		}
		if p := m.Then(); m.Next != nil {
			m.Rack, m.Weight, m.Tokens, m.Next = p.Rack, p.Weight, p.Tokens, nil
		}
		next.Members = append(next.Members, m)
	}
	for _, id := range s.Voters {
		if _, ok := next.Member(id); ok {
			next.Voters = append(next.Voters, id)
		}
	}
	if len(next.Voters) == 0 {
		return nil, invalid("no metadata voter would be left: other nodes must become metadata voters first")
	}
	for _, d := range s.Datacenters { // one without members awaits no failback, so that its record can be deleted
		if !slices.ContainsFunc(next.Members, func(m Member) bool { return m.DC == d.Name }) {
			d.Held, d.AcceptedLoss = false, false
			next.Datacenters = next.Datacenters.With(d)
		}
	}
	next.updateAbsences(debts)
	next.Catalog = s.Catalog.Moved(s.Epoch + 1).SpansSettled(s.Epoch + 1)
	return next, nil
}

// Preview gives the state that steps would lead to if they were proposed now; nil: they would be refused.
func (s *State) Preview(steps []Step) *State {
	next, _, err := change(s, &Entry{Kind: EntryMove, Steps: chooseTokens(s, steps)})
	if err != nil {
		return nil
	}
	return next.withRing()
}

// SpanEntry returns the entry that begins or cancels moves of an ordered table's spans. It ends like any other change of
// the ring, with EntrySettle.
func SpanEntry(t *schema.Table, change schema.SpanChange) *Entry {
	change.Table = t.ID
	ch := schema.Change{Op: schema.AlterTable, Keyspace: t.Keyspace, Name: t.Name, More: schema.More{Spans: &change}}
	return &Entry{Kind: EntryMove, Change: ch.Append(nil)}
}

// moveSpans completes next, which has a new ring epoch. That epoch fences the requests that went by the former spans.
func moveSpans(s, next *State, ch *schema.Change) (_ *State, err error) {
	if ring := ch.More.Spans.Ring; ring != 0 && ring != s.RingEpoch {
		return nil, invalid("the spans were chosen for the ring of epoch %d, which is now at epoch %d", ring, s.RingEpoch)
	}
	if next.Catalog, err = s.Catalog.MoveSpans(ch, s.Epoch+1); err != nil {
		return nil, err
	}
	return next, nil
}

package consistency

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
)

// Tracker counts answers of one request until its level is met, or can't be any more. Not safe for concurrent use.
//
// A level is a list of needs: so many answers out of these owners. There is one, but for EACH_QUORUM (one a DC), and
// during a range move, when a level is met on the old and on the new owners, counted separately: a need for each side.
// A read asks both as a write does: what it answers must be found by whoever reads the new owners alone, and what a
// coordinator that is a step ahead has written to these is not on the old ones.
type Tracker struct {
	level  Level
	dc     string // the coordinator's
	owners []*vnodes.Node
	state  []answer // of owners
	needs  []need

	// Room of state and needs for the usual number of owners: a tracker is one allocation then.
	fewStates [usualOwners]answer
	fewNeeds  [1]need
}

// usualOwners is how many owners a partition has at most, but in clusters that keep more than three copies, or while ranges move.
const usualOwners = 4

// need is met by required answers of the owners of one side, in one DC if dc is not empty.
type need struct {
	side              []*vnodes.Node
	which             int // 0: the old owners (or all there are), 1: the new ones
	dc                string
	required, members int
	received, failed  int
	joint             bool // other needs of the side count the same answers
}

type answer uint8

const (
	awaited answer = iota
	failed
	acked
)

// NewWrite tracks a write to all of r.All(). A hint is no answer; that one is enough for ANY is the caller's to know.
// SERIAL and LOCAL_SERIAL are refused: they belong to conditions.
func NewWrite(l Level, r *vnodes.Replicas, rep vnodes.Replication, localDC string) (*Tracker, error) {
	t := new(Tracker)
	if err := t.StartWrite(l, r, rep, localDC); err != nil {
		return nil, err
	}
	return t, nil
}

// StartWrite is NewWrite for a tracker that lies in something else, which must not be copied or moved from then on.
func (t *Tracker) StartWrite(l Level, r *vnodes.Replicas, rep vnodes.Replication, localDC string) error {
	if l == Overlap {
		t.startOverlap(r, rep, localDC)
		return nil
	}
	if err := l.check(); err != nil {
		return err
	}
	if l.IsSerial() {
		return fmt.Errorf("%w: %s is for lightweight transactions (IF); use QUORUM or LOCAL_QUORUM to write", ErrLevelRefused, l)
	}
	t.start(l, r, rep, localDC)
	return nil
}

// StartSerial tracks a round of a lightweight transaction among all of r.All(), at SERIAL or LOCAL_SERIAL. The tracker
// must not be copied or moved from then on.
func (t *Tracker) StartSerial(l Level, r *vnodes.Replicas, rep vnodes.Replication, localDC string) error {
	if !l.IsSerial() {
		return fmt.Errorf("%w: a lightweight transaction requires SERIAL or LOCAL_SERIAL, not %s", ErrLevelRefused, l)
	}
	t.start(l, r, rep, localDC)
	return nil
}

// NewRead tracks a read from r.All(). ANY is refused. At SERIAL and LOCAL_SERIAL it counts the answers only: what
// makes such a read linearizable is the Paxos round before it.
func NewRead(l Level, r *vnodes.Replicas, rep vnodes.Replication, localDC string) (*Tracker, error) {
	if err := l.check(); err != nil {
		return nil, err
	}
	if l == Any {
		return nil, fmt.Errorf("%w: ANY is only for writes; use ONE to read", ErrLevelRefused)
	}
	t := new(Tracker)
	t.start(l, r, rep, localDC)
	return t, nil
}

func (l Level) check() error {
	if int(l) >= len(names) && l != AllExisting {
		return fmt.Errorf("%w %d", ErrUnknownLevel, uint16(l))
	}
	return nil
}

// start begins to track answers of all of r.All().
func (t *Tracker) start(l Level, r *vnodes.Replicas, rep vnodes.Replication, localDC string) {
	*t = Tracker{level: l, dc: localDC}
	t.await(r.All())
	if r.Datacenters() != nil {
		t.addByStatus(r, rep)
		return
	}
	if !r.Moving() {
		t.addSide(r.Old, rep, 0)
		return
	}
	t.addSide(r.Old, rep.Former(), 0)
	t.addSide(r.New, rep, 1)
}

// await begins with no answers of owners.
func (t *Tracker) await(owners []*vnodes.Node) {
	t.owners, t.needs = owners, t.fewNeeds[:0]
	if t.state = t.fewStates[:min(len(owners), usualOwners)]; len(owners) > usualOwners {
		t.state = make([]answer, len(owners))
	}
}

// addSide adds the needs of the old or the new owners.
func (t *Tracker) addSide(side []*vnodes.Node, rep vnodes.Replication, which int) {
	add := func(dc string) {
		n := need{side: side, dc: dc, required: t.level.required(side, rep, dc), which: which}
		for _, node := range side {
			if n.counts(node) {
				n.members++
			}
		}
		t.needs = append(t.needs, n)
	}
	switch {
	case t.level.Local():
		add(t.dc)
	case t.level == EachQuorum && len(rep.Datacenters) > 0:
		for _, dc := range sortedDCs(rep) {
			add(dc)
		}
	default:
		add("")
	}
}

// sortedDCs gives the DCs that hold replicas.
func sortedDCs(rep vnodes.Replication) []string {
	var dcs []string
	for dc, factor := range rep.Datacenters {
		if factor > 0 {
			dcs = append(dcs, dc)
		}
	}
	slices.Sort(dcs)
	return dcs
}

// counts reports whether an answer of node is one of those needed, if it belongs to the side.
func (n *need) counts(node *vnodes.Node) bool { return n.dc == "" || n.dc == node.DC }

// holds reports whether an answer of node counts for the need.
func (n *need) holds(node *vnodes.Node) bool {
	return n.counts(node) && slices.ContainsFunc(n.side, func(o *vnodes.Node) bool { return o.ID == node.ID })
}

// Available reports whether the live replicas can meet the level; if not, how many are required and alive (for the
// Unavailable error), of the side and DC that lack most. ANY is always available where there are owners: a hint will
// do.
func (t *Tracker) Available(alive func(vnodes.HostID) bool) (required, live int, ok bool) {
	ok = true
	for i := range t.needs {
		n := &t.needs[i]
		up := 0
		for _, node := range n.side {
			if n.counts(node) && alive(node.ID) {
				up++
			}
		}
		if i == 0 || n.required-up > required-live {
			required, live = n.required, up
		}
		ok = ok && up >= n.required
	}
	return required, live, ok || t.level == Any && len(t.owners) > 0
}

// Excuse has ALL and AllExisting do without some replicas, as long as a majority remains. Their answers then
// count for nothing. Other levels stay as they are. REQUIRES: no answer or failure has been counted.
func (t *Tracker) Excuse(ids []vnodes.HostID) {
	if len(ids) == 0 || t.level != All && t.level != AllExisting {
		return
	}
	for i := range t.needs {
		n := &t.needs[i]
		rest := slices.DeleteFunc(slices.Clone(n.side), func(o *vnodes.Node) bool { return slices.Contains(ids, o.ID) })
		if required := n.required - (len(n.side) - len(rest)); required > n.required/2 {
			n.side, n.members, n.required = rest, len(rest), required
		}
	}
}

// Eligible reports whether an answer of id counts for the level (LOCAL_* levels count only the local DC's).
func (t *Tracker) Eligible(id vnodes.HostID) bool {
	i := t.find(id)
	return i >= 0 && slices.ContainsFunc(t.needs, func(n need) bool { return n.holds(t.owners[i]) })
}

func (t *Tracker) find(id vnodes.HostID) int {
	return slices.IndexFunc(t.owners, func(n *vnodes.Node) bool { return n.ID == id })
}

// Ack counts an answer; a second one of the same node, or one of a stranger, counts nothing. One that comes after Fail
// counts: the node was slow, not wrong.
func (t *Tracker) Ack(id vnodes.HostID) { t.note(id, acked) }

// Fail counts a failure: id will not answer. After an Ack it counts nothing.
func (t *Tracker) Fail(id vnodes.HostID) { t.note(id, failed) }

func (t *Tracker) note(id vnodes.HostID, a answer) {
	i := t.find(id)
	if i < 0 || t.state[i] >= a {
		return
	}
	was := t.state[i]
	t.state[i] = a
	for k := range t.needs {
		n := &t.needs[k]
		if !n.holds(t.owners[i]) {
			continue
		}
		if was == failed {
			n.failed--
		}
		if a == acked {
			n.received++
		} else {
			n.failed++
		}
	}
}

// Met reports whether the level is met.
func (t *Tracker) Met() bool {
	return !slices.ContainsFunc(t.needs, func(n need) bool { return n.received < n.required })
}

// Acked reports whether id has answered.
func (t *Tracker) Acked(id vnodes.HostID) bool {
	i := t.find(id)
	return i >= 0 && t.state[i] == acked
}

// Enough reports whether the level is met once all of these have answered that have not failed.
func (t *Tracker) Enough(asked []*vnodes.Node) bool { return t.Spare(asked) >= 0 }

// Spare returns how many of some replicas may fail, whichever they are, while the others still meet the level. It is
// negative if they are too few already.
func (t *Tracker) Spare(asked []*vnodes.Node) int {
	spare := len(asked)
	for _, n := range t.needs {
		coming := 0
		for _, node := range asked {
			if i := t.find(node.ID); i >= 0 && t.state[i] != failed && n.holds(node) {
				coming++
			}
		}
		if n.required > 0 {
			spare = min(spare, coming-n.required)
		}
	}
	return spare
}

// Uniform reports whether the level is one number of answers, from any of the eligible replicas.
func (t *Tracker) Uniform() bool { return len(t.needs) == 1 }

// Hopeless reports whether too few are left for the level to be met ever. (With ANY, a hint may still save it.)
func (t *Tracker) Hopeless() bool {
	return slices.ContainsFunc(t.needs, func(n need) bool { return n.members-n.failed < n.required })
}

// Counts gives what a timeout error says: answers received, failures, answers required. During a move they are those of
// the side that lacks more. Answers beyond what a DC needs are not counted, so that received < required as long as the
// level isn't met.
func (t *Tracker) Counts() (received, failed, required int) {
	var sides [4]struct{ received, failed, required int }
	for i := range t.needs {
		n := &t.needs[i]
		s := &sides[n.which]
		if n.joint {
			s = &sides[2+n.which]
		}
		s.received += min(n.received, n.required)
		s.failed += n.failed
		s.required += n.required
	}
	s := sides[0]
	for _, o := range sides[1:] {
		if o.required-o.received > s.required-s.received {
			s = o
		}
	}
	if len(t.needs) == 1 {
		s.received = t.needs[0].received
	}
	return s.received, s.failed, s.required
}

// SpansDatacenters reports whether a replication names several datacenters that have replicas.
func SpansDatacenters(rep vnodes.Replication) bool {
	count := 0
	for _, factor := range rep.Datacenters {
		count += min(factor, 1)
	}
	return count > 1
}

// startOverlap begins to track a write at Overlap. Unless a quorum is simply a majority of all replicas, which it is
// not during a move or after a failover, the write waits for a quorum.
func (t *Tracker) startOverlap(r *vnodes.Replicas, rep vnodes.Replication, localDC string) {
	t.start(Quorum, r, rep, localDC)
	if r.Moving() || r.Datacenters() != nil || !SpansDatacenters(rep) {
		return
	}
	factor := All.required(r.Old, rep, "")
	if n := &t.needs[0]; n.members == factor {
		n.required = (factor + 1) / 2
	}
}

// Shortage says why a consistency level could not be met even if all replicas were up. The zero value says that it could.
type Shortage struct {
	// TooFew is set if fewer replicas exist than the level requires. Replicas is then how many exist, in Datacenter if
	// the level counts only that one.
	TooFew     bool
	Replicas   int
	Datacenter string
	// Streaming is set if enough replicas will exist when the move that is under way has ended.
	Streaming bool
}

// Shortage explains a level that Available has found out of reach.
func (t *Tracker) Shortage() Shortage {
	var s Shortage
	moving, lasting := false, false
	for _, n := range t.needs {
		moving = moving || n.which == 1
		if n.members < n.required {
			s = Shortage{TooFew: true, Replicas: n.members, Datacenter: n.dc}
			lasting = lasting || n.which == 1
		}
	}
	s.Streaming = s.TooFew && moving && !lasting
	return s
}

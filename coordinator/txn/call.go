package txn

import (
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// call is one partition's part in a step of a round: its message, and the count of the answers. A proposer starts it,
// and an exchange runs it. Only the goroutine of the exchange uses it.
type call struct {
	verb    rpc.Verb // 0: the partition has no part in the step
	prepare *message.PrepareMessage
	propose *message.ProposalMessage
	level   consistency.Level // of a commit
	watch   *watchedCommit

	tracker consistency.Tracker
	to      []*vnodes.Node // best first
	wanted  int            // of to; the others are spares
	sent    int            // of to

	waiting  bool
	refused  bool // by a replica
	rival    bool // a replica has refused it for another reason than the age of its ballot
	promises promises
	err      error
}

// tooOld reports whether the call has failed only because its ballot was below the floors of replicas (lead.go). That is
// no conflict.
func (c *call) tooOld() bool { return errors.Is(c.err, errContended) && !c.rival }

// startPrepare starts a call for the promises of a quorum.
func (p *proposer) startPrepare(m *message.PrepareMessage) {
	p.span.Addf("Preparing a Paxos round at %s and reading the partition", p.r.Serial)
	p.call, p.room.least = call{verb: rpc.VerbPaxosPrepare, prepare: m}, 0
	p.call.err = p.chooseQuorum()
}

// startAccept starts a call that has a value accepted by a quorum. The value is then decided.
func (p *proposer) startAccept(ballot paxos.Ballot, value []byte) {
	p.span.Add("Proposing")
	m := &message.ProposalMessage{Fence: p.fence(), Ballot: ballot, Value: value, Asks: p.asks}
	p.call = call{verb: rpc.VerbPaxosAccept, propose: m}
	p.call.err = p.chooseQuorum()
}

// chooseQuorum addresses the call to as many replicas as the round's level needs. The others are spares for one that
// fails, refuses or is slow.
func (p *proposer) chooseQuorum() error {
	to, err := p.electorate(&p.call.tracker)
	if err != nil {
		return err
	}
	switch {
	case p.owners.Moving():
		p.c.steps.NearestFirst(to)
	case p.allowance.weight > 0: // A replica with one stray prepare of a large round would take it for abandoned.
		p.c.steps.FastestFirst(to)
	default:
		p.c.steps.Order(to, p.c.Random)
	}
	slices.SortStableFunc(to, func(a, b *vnodes.Node) int { return p.promised(b) - p.promised(a) })
	n := 1
	for n < len(to) && !p.call.tracker.Enough(to[:n]) {
		n++
	}
	p.call.to, p.call.wanted, p.call.waiting = to, min(n, len(to)), true
	return nil
}

// startCommit starts a call that writes a decided value to every replica, and waits for a level. A replica that fails
// gets a hint, also after that.
func (p *proposer) startCommit(ballot paxos.Ballot, value []byte, level consistency.Level) {
	p.span.Addf("Committing at %s", level)
	m, c := &message.ProposalMessage{Fence: p.fence(), Ballot: ballot, Value: value}, &p.call
	*c, p.watch = call{verb: rpc.VerbPaxosCommit, propose: m, level: level, watch: p.watch}, nil
	if c.err = p.track(level); c.err != nil {
		return
	}
	c.to = make([]*vnodes.Node, 0, len(p.owners.All()))
	for _, n := range p.owners.All() {
		if p.c.Cluster.Alive(n.ID) {
			c.to = append(c.to, n)
			continue
		}
		c.tracker.Fail(n.ID)
		p.c.hint(n, value)
	}
	if c.watch != nil {
		c.watch.sent(len(c.to))
	}
	c.wanted, c.waiting = len(c.to), level != consistency.Any
}

// track starts the call's tracker for a commit at a level.
func (p *proposer) track(level consistency.Level) error {
	if level.IsSerial() {
		return p.call.tracker.StartSerial(level, p.owners, p.rep, p.c.DC)
	}
	return p.call.tracker.StartWrite(level, p.owners, p.rep, p.c.DC)
}

// hint stores the mutation of a committed value for a replica that has missed it.
func (c *Coordinator) hint(n *vnodes.Node, value []byte) {
	if was, mutation, err := message.DecodeProposal(value); err == nil && message.WritesSomething(&mutation) {
		c.core.Stats().Hinted.Add(1)
		c.Hints.Add(n.ID, was.Mutation, func(error) {})
	}
}

// accept runs startAccept's call alone.
func (p *proposer) accept(ballot paxos.Ballot, value []byte) error {
	p.startAccept(ballot, value)
	return runCalls(p)
}

// commit runs startCommit's call alone.
func (p *proposer) commit(ballot paxos.Ballot, value []byte, level consistency.Level) error {
	p.startCommit(ballot, value, level)
	return runCalls(p)
}

// count takes a replica's answer to the call, or its error.
func (p *proposer) count(from *vnodes.Node, answer *message.Step, err error) {
	c := &p.call
	if err == nil && c.verb == rpc.VerbPaxosPrepare {
		err = p.room.take(from, answer.Promise)
	}
	switch {
	case err != nil:
		if moved := p.newerRing(from, err); moved != nil {
			p.endCall(moved)
			return
		}
		p.reason = err
	case p.granted(from, answer):
		c.tracker.Ack(from.ID)
		return
	default:
		c.refused = true
	}
	c.tracker.Fail(from.ID)
	c.wanted = len(c.to)
}

// newerRing returns a *ringMoved if a replica's error shows that this node's metadata is behind.
func (p *proposer) newerRing(from *vnodes.Node, err error) error {
	if epoch, ok := message.Moved(err); ok {
		return &ringMoved{from, epoch}
	}
	if epoch := message.DroppedAt(err); epoch > p.view.Epoch && p.group == nil { // transactions go by which tables exist
		return &ringMoved{from, epoch}
	}
	return nil
}

// granted notes what an answer says, and reports whether it counts for the level.
func (p *proposer) granted(from *vnodes.Node, answer *message.Step) bool {
	if p.call.verb == rpc.VerbPaxosCommit {
		return true
	}
	reply := answer.Accepted
	tooOld := false
	if r := answer.Promise; r != nil {
		tooOld = !r.OK && r.Promised.Node == (vnodes.HostID{})
		reply = message.AcceptReply{OK: r.OK, Promised: r.Promised, Marker: r.Marker}
		if r.Unsettled || !r.OK && !tooOld {
			p.noteRival()
		}
		if r.OK {
			p.call.promises = append(slices.Grow(p.call.promises, p.call.wanted-len(p.call.promises)), r)
		} else if tooOld {
			p.tooOldAt = time.Now()
		}
	}
	p.call.rival = p.call.rival || !reply.OK && !tooOld
	p.note(reply.Promised)
	p.marker = max(p.marker, reply.Marker)
	if reply.OK && p.promised(from) == 0 {
		p.quorum = append(p.quorum, from)
	}
	return reply.OK
}

// stillWaits ends the call if its level is met, or can't be. It reports whether the call needs more answers.
func (p *proposer) stillWaits() bool {
	switch c := &p.call; {
	case !c.waiting:
	case c.tracker.Met():
		p.endCall(nil)
	case !c.tracker.Hopeless():
	case c.refused:
		p.endCall(errContended)
	default:
		p.endCall(p.failure(c.tracker.Counts()))
	}
	return p.call.waiting
}

// failure is the error of a step in which too many replicas have failed, the last for p.reason.
func (p *proposer) failure(received, failed, required int) error {
	if p.reason == nil || message.IsTimeout(p.reason) || message.IsOverload(p.reason) {
		return p.timeout(received, required)
	}
	return &coordinator.Failure{Write: true, Kind: coordinator.WriteCAS, Level: p.r.Serial, Received: received,
		BlockFor: required, Failed: failed, Reason: p.reason.Error(), DiskFull: message.IsDiskFull(p.reason)}
}

func (p *proposer) endCall(err error) {
	if timeout, ok := errors.AsType[*coordinator.Timeout](err); ok && p.call.verb == rpc.VerbPaxosCommit {
		timeout.Kind, timeout.Level = coordinator.WriteSimple, p.call.level // what remains is a write like any other
	}
	p.call.waiting, p.call.err = false, err
}

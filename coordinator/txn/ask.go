package txn

import (
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// roundAnswer is one replica's answer in a round.
type roundAnswer[T any] struct {
	from  *vnodes.Node
	reply T
	err   error
}

// askAll sends a message to replicas, oneself last, and gives their answers as they come. ended, if it is there, hears
// of each outcome, also when nobody waits any more.
func askAll[T any](p *proposer, verb rpc.Verb, to []*vnodes.Node,
	body func(use func([]byte)), decode func([]byte) (T, error), own func(done func(T, error)),
	ended ...func(*vnodes.Node, error)) <-chan roundAnswer[T] {
	answers := make(chan roundAnswer[T], len(to))
	ask(p, answers, verb, to, body, decode, own, ended...)
	return answers
}

// ask is askAll that gives the answers to a channel with room for them.
func ask[T any](p *proposer, answers chan<- roundAnswer[T], verb rpc.Verb, to []*vnodes.Node,
	body func(use func([]byte)), decode func([]byte) (T, error), own func(done func(T, error)),
	ended ...func(*vnodes.Node, error)) {
	// A ballot dates a change in a log, and pushes later ballots ahead. Without logs, only a round that writes binds
	// the clock.
	if len(p.c.Cluster.View().Logged()) > 0 && p.c.Clock.Trusted() == nil {
		p.c.Clock.Keep()
	}
	end := func(n *vnodes.Node, reply T, err error) {
		for _, f := range ended {
			f(n, err)
		}
		answers <- roundAnswer[T]{n, reply, err}
	}
	answered := func(n *vnodes.Node, b []byte, err error) {
		var reply T
		if err == nil {
			reply, err = decode(b)
		}
		end(n, reply, err)
	}
	if p.bundler != nil {
		body(func(raw []byte) { p.bundle(verb, to, raw, answered) })
		return
	}
	deadline, _ := p.ctx.Deadline()
	body(func(raw []byte) {
		fanout := p.c.Forwarder.Fanout()
		defer fanout.Send()
		for _, n := range to {
			if n.ID == p.c.Self {
				continue
			}
			p.dispatch(&fanout, n, &rpc.Call{To: p.c.Cluster.Peer(n), Verb: verb, Body: raw, Timeout: time.Until(deadline), Trace: p.r.Trace,
				Done: func(b []byte, err error) { answered(n, b, err) }}, verb, raw)
		}
	})
	for _, n := range to {
		if n.ID == p.c.Self {
			own(func(reply T, err error) { end(n, reply, err) })
		}
	}
}

// askQuorum asks as many replicas as the round's level needs, and the others where one fails, refuses or is slow: each
// of them would sync what the level doesn't need.
func askQuorum[T any](p *proposer, verb rpc.Verb, body func(use func([]byte)), decode func([]byte) (T, error),
	own func(done func(T, error)), granted func(T) bool) error {
	t, to, err := p.electorate()
	if err != nil {
		return err
	}
	c := p.c
	if p.owners.Moving() {
		c.steps.NearestFirst(to)
	} else {
		c.steps.Order(to, c.Random)
	}
	slices.SortStableFunc(to, func(a, b *vnodes.Node) int { return p.promised(b) - p.promised(a) })
	n := 1
	for n < len(to) && !t.Enough(to[:n]) {
		n++
	}
	answers, begun := make(chan roundAnswer[T], len(to)), time.Now()
	ask(p, answers, verb, to[:n], body, decode, own)
	rest := spares{after: c.steps.Patience(to[:n])}
	if n < len(to) {
		rest.ask = func() { ask(p, answers, verb, to[n:], body, decode, own) }
	}
	return collect(p, t, answers, rest, func(from *vnodes.Node, reply T) bool {
		c.steps.Observe(from.ID, time.Since(begun))
		if !granted(reply) {
			return false
		}
		p.quorum = append(p.quorum, from)
		return true
	})
}

// spares are replicas that aren't asked yet.
type spares struct {
	after time.Duration
	ask   func() // nil: everybody is
}

// collect takes answers until a level is met, or can't be. granted says whether one counts.
func collect[T any](p *proposer, t *consistency.Tracker, answers <-chan roundAnswer[T], rest spares, granted func(*vnodes.Node, T) bool) error {
	refused := false
	var slow, silent <-chan time.Time
	if rest.ask != nil {
		timer := time.NewTimer(rest.after)
		defer timer.Stop()
		slow = timer.C
	}
	askRest := func() {
		if rest.ask != nil {
			rest.ask()
			rest.ask, slow = nil, nil
		}
	}
	for !t.Met() {
		if t.Hopeless() {
			received, failed, required := t.Counts()
			switch {
			case refused:
				return errContended
			case p.reason == nil || message.IsTimeout(p.reason) || message.IsOverload(p.reason):
				return p.timeout(received, required)
			}
			return &coordinator.Failure{Write: true, Kind: coordinator.WriteCAS, Level: p.r.Serial, Received: received, BlockFor: required, Failed: failed, Reason: p.reason.Error()}
		}
		select {
		case a := <-answers:
			if epoch, ok := message.Moved(a.err); ok {
				return &ringMoved{a.from, epoch}
			}
			if epoch := message.DroppedAt(a.err); epoch > p.view.Epoch && p.group == nil { // transactions go by which tables exist
				return &ringMoved{a.from, epoch}
			}
			switch {
			case a.err != nil:
				p.reason = a.err
				t.Fail(a.from.ID)
				askRest()
			case granted(a.from, a.reply):
				t.Ack(a.from.ID)
			default:
				if !refused && p.group == nil { // votes block others, so they don't wait long for a replica that may be stopped
					silent = time.After(4 * rest.after)
				}
				refused = true
				t.Fail(a.from.ID)
				askRest()
			}
		case <-silent:
			return errContended
		case <-slow:
			askRest()
		case <-p.ctx.Done():
			received, _, required := t.Counts()
			return p.timeout(received, required)
		}
	}
	return nil
}

package txn

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/forward"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

var (
	// maxBundle bounds the bytes of a bundle of more than one message. Whatever they hold then fits one storage batch.
	maxBundle = sizes.Vary("txn.maxBundle", 32<<10, 256)
	// maxInline bounds the partitions of a step that the local replica runs on the caller's goroutine.
	maxInline = sizes.Vary("txn.maxInline", 32, 1)
)

// exchange runs the calls of one step, on the caller's goroutine. They have the same verb and deadline.
type exchange struct {
	proposers []*proposer
	answers   chan *bundle // with room for all
}

// bundle is the messages of a step for one node, which syncs once for all of them. Sent apart, the second would miss
// the sync that the first has started, and wait twice. A bundle may be answered after its exchange has ended, so it
// refers to no proposer.
type bundle struct {
	c       *Coordinator
	verb    rpc.Verb
	wrapped bool // it travels as a VerbBundle
	to      *vnodes.Node
	steps   []message.Step
	senders []sender // of steps
	size    int
	answers chan<- *bundle
	err     error
}

type sender struct {
	index int // in exchange.proposers
	watch *watchedCommit
}

// together has each participant start a call, or none, and runs the calls. It returns the error that matters most.
func together(parts []*participant, start func(*participant)) error {
	var few [8]*proposer
	started := few[:0]
	for _, p := range parts {
		p.call.verb, p.call.err = 0, nil
		if start(p); p.call.verb != 0 {
			started = append(started, &p.proposer)
		}
	}
	slices.SortFunc(started, func(a, b *proposer) int { return strings.Compare(a.name, b.name) })
	if len(started) > message.MaxParticipants {
		return inWaves(slices.Clone(started))
	}
	return runCalls(started...)
}

// runCalls runs the calls that some proposers have started, until each has ended. It returns the error that matters most.
func runCalls(proposers ...*proposer) (err error) {
	messages := 0
	for _, p := range proposers {
		messages += len(p.call.to)
	}
	if len(proposers) > 0 {
		x := exchange{proposers, make(chan *bundle, messages)}
		x.run()
	}
	for _, p := range proposers {
		err = graver(err, p.call.err)
	}
	return err
}

func (x *exchange) run() {
	first, begun := x.proposers[0], time.Now()
	// A ballot dates a change in a log, and pushes later ballots ahead. Without logs, only a round that writes binds
	// the clock. A step without a quorum sends no ballot.
	sends := slices.ContainsFunc(x.proposers, func(p *proposer) bool { return p.call.wanted > 0 })
	if c := first.c; sends && len(c.Cluster.View().Logged()) > 0 && c.Clock.Trusted() == nil {
		c.Clock.Keep()
	}
	var slow, silent <-chan time.Time
	patience, spares := x.patience()
	if spares {
		slow = first.after(patience)
		defer first.timer.Stop()
	}
	for x.send(); x.waits(); x.send() {
		select {
		case b := <-x.answers:
			// Votes block others, so after a refusal they don't wait long for a replica that may be stopped.
			if refused := x.count(b, begun); refused && silent == nil && first.group == nil {
				silent = time.After(4 * patience)
			}
		case <-slow:
			x.eachWaiting(func(p *proposer) { p.call.wanted = len(p.call.to) })
		case <-silent:
			silent = nil
			x.eachWaiting(func(p *proposer) {
				if p.call.refused {
					p.endCall(errContended)
				}
			})
		case <-first.ctx.Done():
			x.eachWaiting(func(p *proposer) {
				received, _, required := p.call.tracker.Counts()
				p.endCall(p.timeout(received, required))
			})
		}
	}
}

// after is time.After with one timer for all steps.
func (p *proposer) after(d time.Duration) <-chan time.Time {
	if p.timer == nil {
		p.timer = time.NewTimer(d)
	} else {
		p.timer.Reset(d)
	}
	return p.timer.C
}

// patience returns how long the chosen replicas may take, and whether there are others.
func (x *exchange) patience() (longest time.Duration, spares bool) {
	for _, p := range x.proposers {
		longest = max(longest, p.c.steps.Patience(p.call.to[:p.call.wanted]))
		spares = spares || p.call.wanted < len(p.call.to)
	}
	return longest, spares
}

func (x *exchange) waits() (some bool) {
	for _, p := range x.proposers {
		some = p.stillWaits() || some
	}
	return some
}

func (x *exchange) eachWaiting(f func(*proposer)) {
	for _, p := range x.proposers {
		if p.call.waiting {
			f(p)
		}
	}
}

// count gives a node's answers to the calls that still wait. It reports whether any of these calls has met a refusal.
func (x *exchange) count(b *bundle, begun time.Time) (refused bool) {
	if b.err == nil && b.verb != rpc.VerbPaxosCommit {
		b.c.steps.Observe(b.to.ID, time.Since(begun))
	}
	for i, from := range b.senders {
		if p := x.proposers[from.index]; p.call.waiting {
			p.count(b.to, &b.steps[i], b.err)
			refused = refused || p.call.refused
		}
	}
	return refused
}

// send sends the messages that are wanted and not yet sent. The local replica is last, so that it works while the other
// messages travel.
func (x *exchange) send() {
	var few [4]*bundle
	bundles := few[:0]
	for i, p := range x.proposers {
		for c := &p.call; c.sent < c.wanted; c.sent++ {
			bundles = x.add(bundles, i, c.to[c.sent])
		}
	}
	first := x.proposers[0]
	if slices.ContainsFunc(bundles, func(b *bundle) bool { return b.to.ID != first.c.Self }) {
		fanout := first.c.Forwarder.Fanout()
		for _, b := range bundles {
			if b.to.ID != first.c.Self {
				first.sendBundle(&fanout, b)
			}
		}
		fanout.Send()
	}
	for _, b := range bundles {
		if b.to.ID == first.c.Self {
			first.c.Local.Run(first.inline(len(x.proposers)), b.verb, b.steps, b.answered)
		}
	}
}

// inline returns the context in which the local replica may run a step on the caller's goroutine. It is nil if the step
// is long, or if the disk could hold the caller beyond its deadline.
func (p *proposer) inline(partitions int) context.Context {
	if partitions > maxInline || p.c.DiskStalled != nil && p.c.DiskStalled() {
		return nil
	}
	return p.ctx
}

// add puts a proposer's message into the last bundle for a node, or into a new one.
func (x *exchange) add(bundles []*bundle, index int, to *vnodes.Node) []*bundle {
	p := x.proposers[index]
	step := message.Step{Prepare: p.call.prepare, Propose: p.call.propose}
	size, at := step.Size(), len(bundles)-1
	for at >= 0 && bundles[at].to.ID != to.ID {
		at--
	}
	if at < 0 || bundles[at].size+size > maxBundle {
		room := min(len(x.proposers)-index, 8)
		at = len(bundles)
		bundles = append(bundles, &bundle{c: p.c, verb: p.call.verb, wrapped: len(x.proposers) > 1, to: to,
			steps: make([]message.Step, 0, room), senders: make([]sender, 0, room), answers: x.answers})
	}
	b := bundles[at]
	b.steps, b.senders = append(b.steps, step), append(b.senders, sender{index, p.call.watch})
	b.size += size
	return bundles
}

func (p *proposer) sendBundle(fanout *forward.Fanout, b *bundle) {
	deadline, _ := p.ctx.Deadline()
	call := &rpc.Call{To: p.c.Cluster.Peer(b.to), Verb: b.verb, Timeout: time.Until(deadline), Trace: p.r.Trace,
		Done: b.received}
	send := func(body []byte) {
		call.Body = body
		p.dispatch(fanout, call, b)
	}
	if b.wrapped {
		call.Verb = rpc.VerbBundle
		message.EncodeSteps(b.verb, b.steps, send)
	} else {
		b.steps[0].Encode(send)
	}
}

// received takes another node's response.
func (b *bundle) received(body []byte, err error) {
	switch {
	case err != nil:
	case b.wrapped:
		err = message.DecodeAnswers(b.verb, b.steps, body)
	default:
		err = b.steps[0].DecodeAnswer(b.verb, body)
	}
	b.answered(err)
}

// answered passes the bundle back to its exchange. It runs on any goroutine, and doesn't block.
func (b *bundle) answered(err error) {
	for i, from := range b.senders {
		if err != nil && b.verb == rpc.VerbPaxosCommit && message.WantsHint(err) {
			b.c.hint(b.to, b.steps[i].Propose.Value)
		}
		if from.watch != nil {
			from.watch.answered(b.to, err)
		}
	}
	b.err = err
	b.answers <- b
}

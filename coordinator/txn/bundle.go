package txn

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/forward"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// maxBundle bounds the bytes of a bundle of more than one message. Whatever they hold then fits one storage batch.
const maxBundle = 32 << 10

// bundler gathers the first message of each participant in a step. Those for one node travel as one VerbBundle, and
// the replica syncs once for all. Sent apart, the second would miss the sync that the first has started, and wait
// twice.
type bundler struct {
	mu      sync.Mutex
	missing int // participants that may still add a message
	calls   []bundledCall
}

type bundledCall struct {
	from *proposer
	to   *vnodes.Node
	verb rpc.Verb
	body []byte
	done func(from *vnodes.Node, body []byte, err error)
}

// together is eachAtOnce for steps whose first messages are bundled. A step must not wait before it sends those.
func together(parts []*participant, step func(*participant) error) error {
	if len(parts) < 2 {
		return eachAtOnce(parts, step)
	}
	if len(parts) > message.MaxParticipants {
		return inWaves(parts, step)
	}
	b := &bundler{missing: len(parts), calls: make([]bundledCall, 0, 3*len(parts))}
	return eachAtOnce(parts, func(p *participant) error {
		p.bundler = b
		defer p.bundle(0, nil, nil, nil) // if it has sent nothing
		return step(p)
	})
}

// bundle adds a message for some nodes to the proposer's bundler, if it still has one. The last to do so sends all.
func (p *proposer) bundle(verb rpc.Verb, to []*vnodes.Node, body []byte, done func(*vnodes.Node, []byte, error)) {
	b := p.bundler
	if b == nil {
		return
	}
	p.bundler, body = nil, bytes.Clone(body)
	b.mu.Lock()
	for _, n := range to {
		b.calls = append(b.calls, bundledCall{p, n, verb, body, done})
	}
	b.missing--
	last := b.missing == 0
	b.mu.Unlock()
	if last {
		b.send()
	}
}

func (b *bundler) send() {
	slices.SortFunc(b.calls, func(x, y bundledCall) int {
		return cmp.Or(bytes.Compare(x.to.ID[:], y.to.ID[:]), cmp.Compare(x.verb, y.verb), cmp.Compare(x.from.name, y.from.name))
	})
	if len(b.calls) == 0 {
		return
	}
	fanout := b.calls[0].from.c.Forwarder.Fanout()
	defer fanout.Send()
	for calls := b.calls; len(calls) > 0; {
		n, size := 1, len(calls[0].body)
		for ; n < len(calls) && calls[n].to.ID == calls[0].to.ID && calls[n].verb == calls[0].verb; n++ {
			if size += len(calls[n].body); size > maxBundle {
				break
			}
		}
		sendBundle(&fanout, calls[:n])
		calls = calls[n:]
	}
}

func sendBundle(fanout *forward.Fanout, calls []bundledCall) {
	p, to := calls[0].from, calls[0].to
	answer := func(body []byte, err error) {
		var replies [][]byte
		if err == nil {
			replies, err = message.DecodeBundleReply(body)
		}
		if err == nil && len(replies) != len(calls) {
			err = fmt.Errorf("%d responses for a bundle of %d: %w", len(replies), len(calls), row.ErrCorrupt)
		}
		for i, call := range calls {
			if err != nil {
				call.done(to, nil, err)
			} else {
				call.done(to, replies[i], nil)
			}
		}
	}
	deadline, _ := p.ctx.Deadline()
	message.EncodeBundle(calls[0].verb, len(calls), func(i int) []byte { return calls[i].body }, func(body []byte) {
		if to.ID == p.c.Self {
			p.c.Local.Bundle(&rpc.Inbound{Verb: rpc.VerbBundle, Body: bytes.Clone(body), Deadline: deadline, Reply: answer})
			return
		}
		var few [8][]byte
		bodies := few[:0]
		for i := range calls {
			bodies = append(bodies, calls[i].body)
		}
		p.dispatch(fanout, to, &rpc.Call{To: p.c.Cluster.Peer(to), Verb: rpc.VerbBundle, Body: body, Timeout: time.Until(deadline),
			Trace: p.r.Trace, Done: answer}, calls[0].verb, bodies...)
	})
}

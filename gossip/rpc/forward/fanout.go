package forward

import (
	"bytes"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	// maxGap is the longest run of bytes between two parts that joins the payload, so that both are one step.
	maxGap = 8
	// maxInFlightBytes bounds the payloads that a sender keeps until their calls end. Further calls are sent directly.
	maxInFlightBytes = 128 << 20

	// A payload is late after minPatience, a few round trips for a dial and TCP's slow start, and its size at slowLink.
	minPatience       = 250 * time.Millisecond
	patientRoundTrips = 6
	slowLink          = 256 << 10 // bytes a second
)

// minSaving is how many bytes forwarding must save for each call. Its own fields take about half of that.
var minSaving = sizes.Vary("forward.minSaving", 96, 1)

// Fanout gathers calls to other datacenters whose bodies have parts in common. The zero value takes no calls.
type Fanout struct {
	// Twice says that the same parts are sent twice in a short time, as by a Paxos accept and its commit. If both set it,
	// the parts don't cross the link the second time.
	Twice bool

	forwarder *Forwarder
	groups    []*group
}

// Fanout begins a set of calls. f may be nil.
func (f *Forwarder) Fanout() Fanout { return Fanout{forwarder: f} }

// Takes reports whether a call to a node should be added, instead of being sent.
func (o *Fanout) Takes(n *vnodes.Node) bool {
	f := o.forwarder
	return f != nil && n.DC != f.opts.Datacenter
}

// Add takes a call to a node for which Takes is true. Its body is copied. parts are byte strings that occur in the body,
// in order. Calls share a part if they name the same memory, which must not change until Send.
func (o *Fanout) Add(n *vnodes.Node, c *rpc.Call, parts ...[]byte) {
	i := slices.IndexFunc(o.groups, func(g *group) bool { return g.datacenter == n.DC })
	if i < 0 {
		i = len(o.groups)
		o.groups = append(o.groups, &group{f: o.forwarder, placed: placed{datacenter: n.DC}, offsets: map[partKey]int{}})
	}
	g := o.groups[i]
	m := &member{call: *c, template: g.cut(c.Body, parts), deadline: time.Now().Add(c.Timeout)}
	m.call.Body = nil
	g.members = append(g.members, m)
}

// Send sends the calls that were added.
func (o *Fanout) Send() {
	groups := o.groups
	o.groups = nil
	for _, g := range groups {
		g.twice = o.Twice
		g.send()
	}
}

// group is the calls to one datacenter. Its payload has each of their parts once.
type group struct {
	placed
	f       *Forwarder
	members []*member
	payload []byte
	offsets map[partKey]int // in payload
	named   int             // bytes of the payload in all bodies together
	twice   bool

	source source // for the members that don't carry the payload
	holder vnodes.HostID
	open   atomic.Int32 // forwarded calls without an answer
}

type partKey struct {
	first *byte
	size  int
}

// member is one call. Whoever sets taken sees to it that Done is called.
type member struct {
	call     rpc.Call // without its body
	template []byte
	deadline time.Time
	taken    atomic.Bool
}

// cut moves a body's parts into the payload, and returns the body's template.
func (g *group) cut(body []byte, parts [][]byte) (template []byte) {
	var last step
	for _, part := range parts {
		at := bytes.Index(body, part)
		if len(part) == 0 || at < 0 {
			continue
		}
		gap, key := body[:at], partKey{&part[0], len(part)}
		start, known := g.offsets[key]
		if !known {
			if last.end > 0 && last.end == len(g.payload) && len(gap) <= maxGap {
				g.payload = append(g.payload, gap...)
			}
			start, g.offsets[key] = len(g.payload), len(g.payload)
			g.payload = append(g.payload, part...)
		}
		if last.end == 0 {
			last = step{literal: gap, start: start}
		} else if start != last.end+len(gap) || !bytes.Equal(g.payload[last.end:start], gap) {
			template, last = last.append(template), step{literal: gap, start: start}
		}
		last.end, body, g.named = start+len(part), body[at+len(part):], g.named+len(part)
	}
	return (&step{literal: body}).append(last.append(template))
}

func (g *group) send() {
	g.offsets = nil
	if !g.plan() {
		for _, m := range g.members {
			g.sendDirectly(m, m.call.Done)
		}
		return
	}
	g.f.inFlight.Add(int64(len(g.payload)))
	g.open.Store(int32(len(g.members)))
	carrier := slices.IndexFunc(g.members, func(m *member) bool { return g.source == arriving && m.call.To.ID == g.holder })
	if carrier >= 0 { // first, so that the others rarely wait for it
		g.members[0], g.members[carrier] = g.members[carrier], g.members[0]
	}
	for i, m := range g.members {
		r := request{verb: m.call.Verb, source: g.source, digest: g.digest, holder: g.holder, template: m.template}
		r.patience = g.patience(&m.call)
		if i == 0 && carrier >= 0 {
			r.source, r.payload = carried, g.payload
		} else {
			g.f.stats.Forwarded.Add(1)
		}
		carries, c := r.source == carried, m.call
		c.Verb, c.Body = rpc.VerbForward, r.append(buffers.Get(maxHeaderSize+len(r.payload)+len(r.template)))
		c.Done = func(body []byte, err error) { g.answered(m, carries, body, err) }
		body := c.Body
		g.f.Send(&c)
		buffers.Put(body)
	}
}

// patience is how long the receiver of a call waits for the payload. An awaited call keeps enough time to be sent again.
// For another call, that would mostly add to the backlog that has delayed the payload.
func (g *group) patience(c *rpc.Call) time.Duration {
	if c.Class != rpc.Awaited {
		return c.Timeout * 3 / 4
	}
	transfer := time.Duration(len(g.payload)) * time.Second / slowLink
	return min(c.Timeout/4, minPatience+patientRoundTrips*g.f.RoundTrip(g.holder)+transfer)
}

// plan chooses the holder. It reports false if the calls should be sent directly.
func (g *group) plan() bool {
	size, saved := len(g.payload), g.named
	if !g.twice {
		saved -= size
	}
	if saved < minSaving*len(g.members) || size > limits.Message+limits.Part || g.f.inFlight.Load() > maxInFlightBytes {
		return false
	}
	g.digest = digestOf(g.payload)
	if holder, ok := g.f.holders.take(g.placed); ok && !g.f.Broken(holder) && !g.f.holders.failedLately(holder) {
		g.source, g.holder = held, holder
		return true
	}
	g.source = arriving
	for i := range g.members { // the digest spreads the work over the nodes
		id := g.members[(int(g.digest[0])+i)%len(g.members)].call.To.ID
		if g.f.Broken(id) {
			continue
		}
		// If all have failed, the link is probably behind, and direct calls would triple its load.
		if g.holder = id; !g.f.holders.failedLately(id) {
			break
		}
	}
	return !g.holder.IsZero()
}

// answered takes the outcome of a forwarded call. carries says that the call had the payload.
func (g *group) answered(m *member, carries bool, body []byte, err error) {
	if g.open.Add(-1) == 0 {
		g.f.inFlight.Add(-int64(len(g.payload)))
	}
	remote, reached := errors.AsType[*rpc.RemoteError](err)
	if reached && remote.Code == rpc.CodeNoPayload {
		if g.source == arriving {
			g.f.holders.noteFailure(g.holder)
		}
		g.resend(m)
		return
	}
	if err == nil && g.twice && g.source == arriving {
		g.f.holders.remember(g.placed, g.holder)
	}
	if !m.taken.Swap(true) {
		m.call.Done(body, err)
	}
	if carries && err != nil && !reached {
		g.holderFailed(err)
	}
}

// holderFailed doesn't let the other nodes wait for a payload that may never have left.
func (g *group) holderFailed(err error) {
	g.f.holders.noteFailure(g.holder)
	for _, m := range g.members[1:] {
		if m.call.Class == rpc.Awaited || !errors.Is(err, rpc.ErrOverloaded) {
			g.resend(m)
		} else if !m.taken.Swap(true) {
			m.call.Done(nil, mayHaveRun(err))
		}
	}
}

// resend sends a call directly, unless it has ended or was resent.
func (g *group) resend(m *member) {
	if m.taken.Swap(true) {
		return
	}
	g.f.stats.Resent.Add(1)
	g.sendDirectly(m, func(body []byte, err error) { m.call.Done(body, mayHaveRun(err)) })
}

func (g *group) sendDirectly(m *member, done func([]byte, error)) {
	body, err := assemble(m.template, g.payload)
	c := m.call
	c.Body, c.Timeout, c.Done = body, time.Until(m.deadline), done
	switch {
	case err != nil: // only its size can be wrong
		done(nil, rpc.ErrTooLarge)
	case c.Timeout <= 0:
		done(nil, rpc.ErrTimeout)
	default:
		g.f.Send(&c)
	}
	buffers.Put(body)
}

// mayHaveRun takes rpc.ErrNotSent out of the error of a call that has also been sent without its payload.
func mayHaveRun(err error) error {
	if errors.Is(err, rpc.ErrNotSent) {
		return sentError{err}
	}
	return err
}

type sentError struct{ error }

func (e sentError) Is(target error) bool {
	return target != rpc.ErrNotSent && errors.Is(e.error, target)
}

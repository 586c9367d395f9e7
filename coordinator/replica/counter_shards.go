package replica

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/turnqueue"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// counts turns increments into this process's shards of counters.
//
// A shard's sum is read, added to and written, and nobody else may write the shard between. So each partition that is being counted has a lane, which takes all
// increments that wait for it as one round: one read of each row, one write, then the answers. A hot counter costs a sync for many increments, not one for each.
//
// Invariant: the shards of an incarnation are written by the process that drew it alone, in the order of their sums. A process that starts draws another, and begins at
// zero: it can't tell whether its disk has all that the last one told others (periodic syncs, a disk that was restored from a copy).
type counts struct {
	lanes turnqueue.Lanes[*counted] // by storage and partition key

	mu       sync.Mutex
	senders  map[uint64]*window // by incarnation
	messages uint64             // received so far
}

const (
	// maxCountWaiting is how many requests may wait for the next round: more are refused as overload.
	maxCountWaiting = 8192
	// maxSenders is how many processes' messages are told apart; beyond it, the longest silent one is forgotten.
	maxSenders = 4096
)

// maxCountRound is how many requests one round takes.
var maxCountRound = sizes.Vary("replica.maxCountRound", 256, 2)

// counted is a request to count.
type counted struct {
	m     *message.CountMessage
	in    *row.Mutation // increments and deletions
	alone bool          // it deletes more than rows that it names
	out   row.Mutation  // what they came to
	done  func(*row.Mutation, error)
}

// countLane is one partition that is being counted.
type countLane struct {
	r     *Replica
	key   string
	first *counted // of the next round
}

// handleCount answers another node's coordinator. Each message counts once: a copy of it is refused, in words that the coordinator can't take for "nothing was done".
func (r *Replica) handleCount(in *rpc.Inbound) {
	m, err := message.DecodeCount(in.Body)
	mutation := new(row.Mutation)
	if err == nil {
		_, err = mutation.Decode(m.Mutation)
	}
	switch {
	case err != nil:
		err = &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "count: " + err.Error()}
	case m.Life != r.Incarnation:
		err = &rpc.RemoteError{Code: rpc.CodeOtherLife, Epoch: r.Incarnation, Message: "the counter update was sent before " +
			"this node restarted"}
	case !r.counts.first(m.Sender, m.Number):
		err = &rpc.RemoteError{Code: rpc.CodeInternal, Message: "the counter update was received twice"}
	}
	if err != nil {
		in.Reply(nil, err)
		return
	}
	m.Decoded, m.Until, m.Trace = mutation, in.Deadline, r.collect(in, "COUNT")
	r.admit(in.From, in.Deadline, &m.Fence, func(err error) {
		if err != nil {
			in.Reply(nil, err)
			return
		}
		r.Count(m, func(out *row.Mutation, err error) {
			if err != nil {
				in.Reply(nil, err)
				return
			}
			message.EncodeCountReply(&message.CountReply{Clock: r.Clock.Now(), Mutation: out, Events: m.Trace.Bytes()},
				func(body []byte) { in.Reply(body, nil) })
		})
	})
}

// Count adds a message's increments to this replica's shards and gives the cells that came out, once they are durable.
func (r *Replica) Count(m *message.CountMessage, done func(*row.Mutation, error)) {
	if err := r.Clock.Trusted(); err != nil {
		done(nil, &rpc.RemoteError{Code: rpc.CodeClock, Message: err.Error()})
		return
	}
	h, err := row.DecodeHeader(m.Decoded.Header)
	if err != nil {
		done(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "count: " + err.Error()})
		return
	}
	c := &counted{m: m, in: m.Decoded, alone: h.Deletion != row.NoDeletion || len(h.Ranges) > 0, done: done}
	key, full := string(binary.BigEndian.AppendUint32(nil, uint32(c.in.Storage)))+string(c.in.Key), false
	wait := func(list []*counted) []*counted {
		if full = len(list) >= maxCountWaiting; full {
			return list
		}
		return append(list, c)
	}
	if turnqueue.Enter(&r.counts.lanes, key, wait) {
		(&countLane{r: r, key: key, first: c}).start()
	} else if full {
		done(nil, &rpc.RemoteError{Code: rpc.CodeOverloaded, Message: "too many counter updates are waiting " +
			"for one partition"})
	}
}

// start has a reader run the next round. Those of a round that no reader takes are refused.
func (l *countLane) start() {
	for {
		err := l.r.push(readJob{turn: l.round})
		if err == nil {
			return
		}
		for _, one := range l.take() {
			one.done(nil, err)
		}
		if !l.more() {
			return
		}
	}
}

// more reports whether a request waits for another round. Otherwise it frees the lane.
func (l *countLane) more() (ok bool) {
	l.first, ok = turnqueue.Pass(&l.r.counts.lanes, l.key)
	return ok
}

// take returns the requests of the next round, in the order of their arrival. A request that deletes a range gets a round
// of its own, because the others would read their rows without that deletion.
func (l *countLane) take() []*counted {
	round, open := []*counted{l.first}, !l.first.alone
	turnqueue.Remove(&l.r.counts.lanes, l.key, func(c *counted) bool {
		if open = open && !c.alone && len(round) < maxCountRound; open {
			round = append(round, c)
		}
		return open
	})
	return round
}

// round counts for all who wait, writes, and answers. The next round begins once that is durable.
func (l *countLane) round() {
	r, now := l.r, time.Now()
	view, admitted := r.Admission.Enter(r.Cluster)
	c := counter{r: r, shards: row.Counting{Host: r.Self, Incarnation: r.incarnation()}, rows: map[string]*held{}}
	all := l.take()
	ok := all[:0]
	for _, one := range all {
		err := r.owns(view, &one.m.Fence, one.in.Storage)
		if err == nil && now.After(one.m.Until) {
			err = &rpc.RemoteError{Code: rpc.CodeExpired, Message: "the counter update timed out in the queue"}
		}
		if err == nil { // before it counts: a cell that the other owners refuse would be counted here alone
			err = r.Grow([]row.Mutation{*one.in})
		}
		if err == nil {
			err = c.count(one)
		}
		if err != nil {
			one.done(nil, message.AsRemote(err))
			continue
		}
		ok = append(ok, one)
	}
	if len(ok) == 0 {
		admitted.Leave()
		l.next()
		return
	}
	r.writer.add(queued{ms: []row.Mutation{c.written(ok)}, admitted: admitted, m: &message.WriteMessage{}, done: func(err error) {
		l.next()
		for _, one := range ok {
			if err != nil {
				one.done(nil, err)
				continue
			}
			one.m.Trace.Add("Applied the counter update, synced according to commitlog_sync")
			one.done(&one.out, nil)
		}
	}})
}

// next begins another round, if somebody waits.
func (l *countLane) next() {
	if l.more() {
		l.start()
	}
}

// incarnation is what this process's shards are called: as itself, until it deletes some.
func (r *Replica) incarnation() uint64 {
	return r.shards.Load()
}

// Renew draws other shards for all counters. Who deletes rows of a table of counters does so first: a shard that went on from zero would lose what it had.
func (r *Replica) Renew(id uint64) { r.shards.Store(id) }

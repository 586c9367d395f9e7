package replica

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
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
	mu      sync.Mutex
	lanes   map[string]*countLane // by storage and partition key; those under way
	senders map[uint64]*window    // by incarnation
}

const (
	// maxCountRound is how many requests one round takes, and maxCountWaiting how many may wait for the next: more are refused as overload.
	maxCountRound   = 256
	maxCountWaiting = 8192
	// maxSenders is how many processes' messages are told apart; beyond it the memory begins anew.
	maxSenders = 4096
)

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
	r       *Replica
	key     string
	waiting []*counted // under r.counts.mu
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
	lane, err := r.counts.enter(r, c)
	if err != nil {
		done(nil, err)
		return
	}
	if lane != nil {
		lane.start()
	}
}

// enter puts a request into its partition's lane, and gives the lane where it has to be started.
func (c *counts) enter(r *Replica, one *counted) (*countLane, error) {
	key := string(binary.BigEndian.AppendUint32(nil, uint32(one.in.Storage))) + string(one.in.Key)
	c.mu.Lock()
	defer c.mu.Unlock()
	if lane := c.lanes[key]; lane != nil {
		if len(lane.waiting) == maxCountWaiting {
			return nil, &rpc.RemoteError{Code: rpc.CodeOverloaded, Message: "too many counter updates are waiting " +
				"for one partition"}
		}
		lane.waiting = append(lane.waiting, one)
		return nil, nil
	}
	if c.lanes == nil {
		c.lanes = map[string]*countLane{}
	}
	lane := &countLane{r: r, key: key, waiting: []*counted{one}}
	c.lanes[key] = lane
	return lane, nil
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

// more reports whether somebody waits; else the lane is gone.
func (l *countLane) more() bool {
	c := &l.r.counts
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(l.waiting) == 0 {
		delete(c.lanes, l.key)
	}
	return len(l.waiting) > 0
}

// take takes the next round: in the order in which they came, and one that deletes a range by itself, since the others read rows without it.
func (l *countLane) take() []*counted {
	c := &l.r.counts
	c.mu.Lock()
	defer c.mu.Unlock()
	n := 0
	for n < len(l.waiting) && n < maxCountRound && (n == 0 || !l.waiting[n].alone && !l.waiting[n-1].alone) {
		n++
	}
	round := l.waiting[:n:n]
	l.waiting = l.waiting[n:]
	return round
}

// round counts for all who wait, writes, and answers. The next round begins once that is durable.
func (l *countLane) round() {
	r, now := l.r, time.Now()
	view, admitted := r.Admission.Enter(r.Cluster)
	c := counter{r: r, shards: row.Counting{Host: r.Self, Incarnation: r.incarnation()}, rows: map[string]*held{}}
	var ok []*counted
	for _, one := range l.take() {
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

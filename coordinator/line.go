package coordinator

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Lines let what has one name go one after the other, the oldest request first. The zero value is ready.
type Lines struct {
	mu      sync.Mutex
	waiting map[string][]waiter // by name; there while one is in
}

type waiter struct {
	turn  chan struct{}
	since time.Time
}

// Enter waits for the turn of a request that began some time ago; leave ends it. A transaction that holds a turn at
// another partition is older than most, so it doesn't keep that one waiting for long.
func (l *Lines) Enter(ctx context.Context, name string, age time.Duration) (leave func(), waited bool, err error) {
	leave = sync.OnceFunc(func() { l.next(name) })
	l.mu.Lock()
	list, busy := l.waiting[name]
	if !busy {
		if l.waiting == nil {
			l.waiting = map[string][]waiter{}
		}
		l.waiting[name] = nil
		l.mu.Unlock()
		return leave, false, nil
	}
	turn := make(chan struct{}, 1)
	since, at := time.Now().Add(-age), len(list)
	for at > 0 && list[at-1].since.After(since) {
		at--
	}
	l.waiting[name] = slices.Insert(list, at, waiter{turn, since})
	l.mu.Unlock()
	select {
	case <-turn:
		if ctx.Err() != nil { // both at once end alike, whichever is picked
			leave()
			return nil, true, ctx.Err()
		}
		return leave, true, nil
	case <-ctx.Done():
		l.giveUp(name, turn)
		return nil, true, ctx.Err()
	}
}

func (l *Lines) next(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := l.waiting[name]
	if len(list) == 0 {
		delete(l.waiting, name)
		return
	}
	l.waiting[name] = list[1:]
	list[0].turn <- struct{}{}
}

// giveUp takes a turn out of the line; one that came meanwhile is the next one's.
func (l *Lines) giveUp(name string, turn chan struct{}) {
	l.mu.Lock()
	list := l.waiting[name]
	for i := range list {
		if list[i].turn == turn {
			l.waiting[name] = append(list[:i:i], list[i+1:]...)
			l.mu.Unlock()
			return
		}
	}
	l.mu.Unlock()
	l.next(name)
}

// LineMessage is VerbLine's body: [version, leave?, id, storage, partition key, age in µs, weight]. It is answered when the sender's turn has come, or has ended:
// by one byte if it had to wait.
type LineMessage struct {
	Leave   bool
	ID      uint64 // of the turn, the sender's own
	Storage row.StorageID
	Key     []byte
	Age     time.Duration // of the request
	Weight  int           // of its round; older releases ignore it
}

func (m *LineMessage) encodeTo(e *encoder) {
	e.uint(messageVersion)
	e.bool(m.Leave)
	e.uint(m.ID)
	e.uint(uint64(m.Storage))
	e.bytes(m.Key)
	if m.Age > 0 || m.Weight > 0 {
		e.int(m.Age.Microseconds())
	}
	if m.Weight > 0 {
		e.uint(uint64(m.Weight))
	}
}

// DecodeLine reads a LineMessage in place.
func DecodeLine(body []byte) (*LineMessage, error) {
	d := newDecoder(body)
	defer d.release()
	m := &LineMessage{Leave: d.bool(), ID: d.uint(), Storage: row.StorageID(d.uint()), Key: d.bytes()}
	if d.err == nil && d.r.Len() > 0 {
		m.Age = time.Duration(d.int()) * time.Microsecond
	}
	if d.err == nil && d.r.Len() > 0 {
		m.Weight = int(min(d.uint(), maxWeight))
	}
	return m, d.err
}

// Name is the partition's, among Lines.
func (m *LineMessage) Name() string { return partitionName(m.Storage, m.Key) }

// busyFor is how long a partition is remembered for having many conditional writes, after the last one that lost to another coordinator's. Then one replica says whose turn
// it is, and nobody loses: a round trip more, and no round in vain. It is by preference alone: who can't ask goes on, and what is decided is for the rounds to say.
const busyFor = 5 * time.Second

// busy are the partitions at which coordinators got in each other's way lately.
type busy struct {
	mu    sync.Mutex
	until map[string]time.Time
}

// maxBusy bounds the list: beyond it all are forgotten, and those that are still busy come back.
const maxBusy = 4096

func (b *busy) note(name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.until == nil || len(b.until) >= maxBusy {
		b.until = map[string]time.Time{}
	}
	b.until[name] = time.Now().Add(busyFor)
}

func (b *busy) is(name string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	until, ok := b.until[name]
	if ok && time.Now().After(until) {
		delete(b.until, name)
		return false
	}
	return ok
}

// queue waits for the request's turn at the first live replica that counts for it, if coordinators get in each other's way; it gives what ends the turn.
func (p *proposer) queue(owners []*vnodes.Node) (leave func()) {
	leave = func() {}
	if !p.c.busy.is(p.name) {
		return leave
	}
	var age time.Duration
	if p.waited = false; !p.since.IsZero() {
		age = time.Since(p.since)
	}
	for _, n := range owners {
		if !p.c.Cluster.Alive(n.ID) || p.r.Serial.Local() && n.DC != p.c.DC {
			continue
		}
		if n.ID == p.c.Self {
			in, waited, err := p.c.Local.Lines().Enter(p.ctx, p.name, age)
			if p.waited = waited; err != nil {
				return leave
			}
			return in
		}
		m := LineMessage{ID: p.c.Incarnation + p.c.turns.Add(1), Storage: p.r.Spec.Storage, Key: p.r.Spec.Key, Age: age,
			Weight: p.allowance.weight}
		deadline, _ := p.ctx.Deadline()
		answered := make(chan struct{})
		send := func(timeout time.Duration, done func([]byte, error)) {
			encode(m.encodeTo, func(body []byte) {
				p.c.Transport.Send(&rpc.Call{To: p.c.Cluster.Peer(n), Verb: rpc.VerbLine, Body: body, Timeout: timeout, Done: done})
			})
		}
		send(time.Until(deadline)/2, func(reply []byte, _ error) {
			p.waited = len(reply) > 0
			close(answered)
		})
		<-answered // whose turn it is, or that nobody can say: one goes on, with half of the time
		return func() {
			m.Leave = true
			send(time.Second, func([]byte, error) {}) // if it gets lost the turn ends by itself
		}
	}
	return leave
}

package txn

import (
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
)

// busyFor is how long a partition is remembered for having many conditional writes, after the last one that lost to
// another coordinator's. Then one replica says whose turn it is, and nobody loses: a round trip more, and no round in
// vain. It is by preference alone: who can't ask goes on, and what is decided is for the rounds to say.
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

// queue waits for the request's turn at the first reachable replica that counts for it, if coordinators get in each other's
// way; it gives what ends the turn. With ifFree, a request that has to wait gets no turn after that wait.
func (p *proposer) queue(ifFree bool) (leave func()) {
	leave = func() {}
	if !p.c.busy.is(p.name) {
		return leave
	}
	var age time.Duration
	if p.waited = false; !p.since.IsZero() {
		age = time.Since(p.since)
	}
	for _, n := range p.c.replicasOf(p.r) {
		if !p.c.Reachable(n.ID) || p.r.Serial.Local() && n.DC != p.c.DC {
			continue
		}
		if n.ID == p.c.Self {
			in, waited, err := p.c.Local.Turns().Enter(p.ctx, p.name, age)
			if p.waited = waited; err != nil {
				return leave
			}
			if ifFree && waited {
				in()
			}
			return func() {
				if p.c.Local.Turns().Waiting(p.name) {
					p.noteRival()
				}
				in()
			}
		}
		m := message.TurnMessage{ID: p.c.Incarnation + p.c.turns.Add(1), Storage: p.r.Spec.Storage, Key: p.r.Spec.Key, Age: age,
			Weight: p.turnWeight(), IfFree: ifFree}
		answered := make(chan struct{})
		send := func(timeout time.Duration, done func([]byte, error)) {
			m.Encode(func(body []byte) {
				p.c.Transport.Send(&rpc.Call{To: p.c.Cluster.Peer(n), Verb: rpc.VerbLine, Body: body, Timeout: timeout, Done: done})
			})
		}
		send(p.turnPatience(), func(reply []byte, _ error) {
			p.waited = len(reply) > 0
			close(answered)
		})
		<-answered // whose turn it is, or that nobody can say: then the request goes on without
		return func() {
			m.Leave = true
			late := &proposer{c: p.c, name: p.name, distance: p.distance} // the answer may outlive p
			send(time.Second+p.distance, func(wanted []byte, _ error) {   // if it gets lost the turn ends by itself
				if len(wanted) > 0 {
					late.noteRival()
				}
			})
		}
	}
	return leave
}

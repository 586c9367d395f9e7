package acceptor

import (
	"context"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/turnqueue"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// maxTurn is how long a coordinator's turn lasts if nothing ends it: longer than a round should take, shorter than clients wait.
const maxTurn = 250 * time.Millisecond

// turnQueues is where coordinators wait for their turn at a partition with contending Paxos rounds.
type turnQueues struct {
	turnqueue.Queues
	waiting sync.WaitGroup

	mu struct {
		sync.Mutex
		in     map[turnID]func() // ends the turn
		ctx    context.Context   // of who waits; nil before anybody did
		stop   context.CancelFunc
		closed bool
	}
}

// turnID is the turn of one request.
type turnID struct {
	from vnodes.HostID
	id   uint64
}

// Turns returns the queues of the partitions at which this replica assigns the turns.
func (a *Acceptor) Turns() *turnqueue.Queues { return &a.proposers.Queues }

func (l *turnQueues) handle(in *rpc.Inbound) {
	m, err := message.DecodeTurn(in.Body)
	if err != nil {
		in.Reply(nil, message.Malformed(err))
		return
	}
	id := turnID{in.From.ID, m.ID}
	if m.Leave {
		var wanted []byte
		if l.Waiting(m.Name()) {
			wanted = []byte{1}
		}
		l.end(id)
		in.Reply(wanted, nil)
		return
	}
	name := m.Name()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.closed {
		in.Reply(nil, message.ErrClosing)
		return
	}
	if l.mu.ctx == nil {
		l.mu.ctx, l.mu.stop = context.WithCancel(context.Background())
		l.mu.in = map[turnID]func(){}
	}
	ctx, cancel := context.WithDeadline(l.mu.ctx, in.Deadline)
	l.waiting.Go(func() {
		defer cancel()
		leave, waited, err := l.Enter(ctx, name, m.Age)
		if err == nil && waited && m.IfFree {
			leave()
		} else if err == nil {
			l.begin(id, leave, m.Weight)
		}
		if waited && err == nil {
			in.Reply([]byte{1}, nil)
			return
		}
		in.Reply(nil, err)
	})
}

// begin notes a turn, which ends by itself after a while. A message may arrive twice: its turns end together.
func (l *turnQueues) begin(id turnID, leave func(), weight int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	earlier := l.mu.in[id]
	timer := time.AfterFunc(maxTurn+time.Duration(weight)*message.GracePerWeight, func() { l.end(id) })
	l.mu.in[id] = func() {
		timer.Stop()
		if leave(); earlier != nil {
			earlier()
		}
	}
}

func (l *turnQueues) end(id turnID) {
	l.mu.Lock()
	leave := l.mu.in[id]
	delete(l.mu.in, id)
	l.mu.Unlock()
	if leave != nil {
		leave()
	}
}

func (l *turnQueues) close() {
	l.mu.Lock()
	l.mu.closed = true
	stop := l.mu.stop
	l.mu.Unlock()
	if stop != nil {
		stop()
	}
	l.waiting.Wait()
}

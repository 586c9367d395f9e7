package txn

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// commitWatch follows the commits of a transaction, also after its client has an answer. Once all replicas have
// answered or failed, and each partition's commit is on a quorum, it has the markers dropped.
type commitWatch struct {
	c  *Coordinator
	id paxos.Ballot

	mu      sync.Mutex
	pending int // answers, and 1 until all commits are sent
	parts   []watchedCommit
}

type watchedCommit struct {
	of     *commitWatch
	at     message.Participant
	owners []*vnodes.Node
	quorum consistency.Tracker
}

// watchCommits follows the next commit of each participant. Call release once these are sent.
func (c *Coordinator) watchCommits(id paxos.Ballot, parts []*participant) *commitWatch {
	w := &commitWatch{c: c, id: id, pending: 1, parts: make([]watchedCommit, len(parts))}
	for i, p := range parts {
		w.parts[i] = watchedCommit{of: w, at: p.address(), owners: p.owners.All()}
		p.watch = &w.parts[i]
		_ = p.watch.quorum.StartSerial(consistency.Serial, p.owners, p.rep, c.DC) // only other levels are refused
	}
	return w
}

func (p *watchedCommit) sent(messages int) {
	p.of.mu.Lock()
	defer p.of.mu.Unlock()
	p.of.pending += messages
}

func (p *watchedCommit) answered(n *vnodes.Node, err error) {
	if err == nil {
		p.of.mu.Lock()
		p.quorum.Ack(n.ID)
		p.of.mu.Unlock()
	}
	p.of.release()
}

func (w *commitWatch) release() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pending--; w.pending > 0 {
		return
	}
	for i := range w.parts {
		if !w.parts[i].quorum.Met() {
			return
		}
	}
	for i := range w.parts {
		p := &w.parts[i]
		w.c.dropLater(p.owners, message.Marker{Participant: p.at, ID: w.id})
	}
}

// dropEvery is how long markers are gathered, so that one message and one sync drop many.
const dropEvery = 200 * time.Millisecond

// maxDrops bounds the markers of one message, which stays below the limit on frames even with the longest keys.
var maxDrops = sizes.Vary("txn.maxDrops", 256, 2)

// drops are the markers that replicas will be told to drop. A marker whose message is lost is swept (ForgetMarker).
type drops struct {
	mu      sync.Mutex
	batches []dropBatch
}

type dropBatch struct {
	to      *vnodes.Node
	markers []message.Marker
}

func (c *Coordinator) dropLater(owners []*vnodes.Node, m message.Marker) {
	d := &c.drops
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.batches) == 0 {
		time.AfterFunc(dropEvery, c.sendDrops)
	}
	for _, n := range owners {
		i := len(d.batches) - 1
		for i >= 0 && d.batches[i].to.ID != n.ID {
			i--
		}
		if i < 0 || len(d.batches[i].markers) == maxDrops {
			i, d.batches = len(d.batches), append(d.batches, dropBatch{to: n})
		}
		d.batches[i].markers = append(d.batches[i].markers, m)
	}
}

func (c *Coordinator) sendDrops() {
	c.drops.mu.Lock()
	batches := c.drops.batches
	c.drops.batches = nil
	c.drops.mu.Unlock()
	for _, b := range batches {
		if b.to.ID == c.Self {
			c.Local.DropMarkers(b.markers, func(error) {})
		} else if c.Cluster.Alive(b.to.ID) {
			message.EncodeMarkers(b.markers, func(body []byte) {
				c.Transport.Send(&rpc.Call{To: c.Cluster.Peer(b.to), Verb: rpc.VerbMarkers, Body: body,
					Timeout: c.core.Timeouts().Write, Done: func([]byte, error) {}})
			})
		}
	}
}

// ForgetMarker drops an old marker of the local replica that its coordinator left behind. It first runs a round on each
// participant, after which the transaction's commit is on a quorum of all of them.
func (c *Coordinator) ForgetMarker(ctx context.Context, m message.Marker, v *message.Vote) error {
	view := c.Cluster.View()
	if view.Epoch < v.Epoch {
		return fmt.Errorf("the transaction is of metadata epoch %d, and this node is at %d", v.Epoch, view.Epoch)
	}
	for _, at := range v.Participants {
		if t, ok := view.Catalog.TableByStorage(at.Storage); ok {
			if err := c.finishRound(ctx, t, &message.PastRound{Token: at.Token, Key: at.Key}); err != nil {
				return err
			}
		}
	}
	dropped := make(chan error, 1)
	c.Local.DropMarkers([]message.Marker{m}, func(err error) { dropped <- err })
	return <-dropped
}

package acceptor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// A promise that a crash has lost may have been a quorum's only trace of a proposal that a minority has accepted. The
// replica therefore asks every member for such proposals, and stores a promise for each. Until then it is not settled.

const (
	// inquiryPause is the time between two attempts to ask the members that have not answered.
	inquiryPause = time.Second
	// inquiryTimeout bounds the request for one page.
	inquiryTimeout = 10 * time.Second
)

// inquiries has the members that have answered, for each table with forgotten promises.
type inquiries struct {
	wake chan struct{} // a table has inherited forgotten promises

	mu       sync.Mutex
	answered map[row.StorageID]map[vnodes.HostID]inquiry
}

// inquiry is what a member was asked. Answers count only under one ring, because a move can take a proposal to a member
// that has answered already.
type inquiry struct{ ring, upTo uint64 }

func (q *inquiries) note(id row.StorageID, member vnodes.HostID, asked inquiry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.answered[id] == nil {
		q.answered[id] = map[vnodes.HostID]inquiry{}
	}
	q.answered[id][member] = asked
}

func (q *inquiries) end(id row.StorageID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.answered, id)
}

// unanswered returns the members that have yet to answer for a table's forgotten promises.
func (a *Acceptor) unanswered(v *view.View, id row.StorageID) []*vnodes.Node {
	asked := inquiry{v.Ring.Epoch(), a.bounds.of(id).Forgotten}
	if asked.upTo == 0 || !v.Has(id) {
		return nil
	}
	a.inquiries.mu.Lock()
	defer a.inquiries.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(v.Ring.Nodes()), func(n *vnodes.Node) bool {
		return n.ID == a.Self || a.inquiries.answered[id][n.ID] == asked
	})
}

// ErrInquiryBlocked says that waiting won't help a barrier.
var ErrInquiryBlocked = errors.New("after a crash, the node has to ask all others for unfinished transactions")

// checkPromises fails if a member may have a proposal of a table whose promise is missing here. Like barriers, it goes
// on without a datacenter on standby.
func (a *Acceptor) checkPromises(id row.StorageID) (err error) {
	v := a.Cluster.View()
	for _, n := range a.unanswered(v, id) {
		switch {
		case !v.Ring.Awaited(n):
		case a.Cluster.Alive(n.ID):
			err = fmt.Errorf("after a crash, the node is asking %s for unfinished transactions", n.Address)
		default:
			return fmt.Errorf("%w, but node %s is down: start, replace or remove it", ErrInquiryBlocked, n.Address)
		}
	}
	return err
}

// RecoveringTables is the number of tables of which this replica may have forgotten promises.
func (a *Acceptor) RecoveringTables() (n int) {
	for _, b := range a.bounds.all() {
		if b.Forgotten != 0 {
			n++
		}
	}
	return n
}

// Inherit notes message.RoundsReply.Forgotten of a replica whose Paxos state this one copies.
func (a *Acceptor) Inherit(id row.StorageID, forgotten uint64) error {
	if forgotten == 0 {
		return nil
	}
	defer background.Signal(a.inquiries.wake)
	return a.bounds.change(func(all tableBounds) { all[id] = all[id].forget(forgotten) })
}

func (a *Acceptor) restoreAll(ctx context.Context, run *background.Run) (err error) {
	all := a.bounds.all()
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if upTo := all[id].Forgotten; upTo != 0 {
			err = errors.Join(err, a.restore(ctx, id, upTo))
		}
	}
	if a.RecoveringTables() > 0 {
		run.After(inquiryPause)
	}
	return err
}

// restore asks the live members that have not answered. Once all have, the table's promises are complete again.
func (a *Acceptor) restore(ctx context.Context, id row.StorageID, upTo uint64) (failed error) {
	v := a.Cluster.View()
	for _, n := range a.unanswered(v, id) {
		if !a.Cluster.Alive(n.ID) || ctx.Err() != nil {
			continue
		}
		if err := a.restoreFrom(ctx, v, n, id, upTo); err != nil {
			failed = fmt.Errorf("asking %s for unfinished Paxos rounds: %w", n.Address, err)
			continue
		}
		a.inquiries.note(id, n.ID, inquiry{v.Ring.Epoch(), upTo})
	}
	return errors.Join(failed, a.bounds.change(func(all tableBounds) {
		if b := all[id]; len(a.unanswered(a.Cluster.View(), id)) == 0 {
			b.Forgotten = 0
			all[id] = b
			a.inquiries.end(id)
		}
	}))
}

// restoreFrom stores a promise for each proposal up to a time that a member has open on this replica's partitions.
func (a *Acceptor) restoreFrom(ctx context.Context, v *view.View, n *vnodes.Node, id row.StorageID, upTo uint64) error {
	m := &message.RoundsMessage{
		Fence: message.Fence{Needs: v.Epoch, Ring: v.Ring.Epoch()}, Storage: id,
		Range: vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}, Forgotten: upTo,
	}
	foreign := func(p storage.Pair) bool {
		token, key := PartitionOf(id, p.Key)
		return !vnodes.Includes(replicasOf(v, id, token, key), a.Self)
	}
	for {
		page, err := a.fetchRounds(ctx, n, m)
		if err != nil {
			return err
		}
		if err := a.Adopt(slices.DeleteFunc(page.Entries, foreign)); err != nil || !page.More {
			return err
		}
		m.After = page.Last
	}
}

func (a *Acceptor) fetchRounds(ctx context.Context, n *vnodes.Node, m *message.RoundsMessage) (*message.RoundsReply, error) {
	var page *message.RoundsReply
	answered := make(chan error, 1)
	done := func(body []byte, err error) {
		if err == nil {
			page, err = message.DecodeRoundsReply(body)
		}
		answered <- err
	}
	m.Encode(func(body []byte) {
		a.transport.Send(&rpc.Call{To: a.Cluster.Peer(n), Verb: rpc.VerbRounds, Body: body, Timeout: inquiryTimeout, Done: done})
	})
	select {
	case err := <-answered:
		return page, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// refuseUpTo raises a table's floor. It runs next once each accept that has passed the old floor is stored.
func (a *Acceptor) refuseUpTo(id row.StorageID, floor uint64, next func(error)) {
	err := a.bounds.change(func(all tableBounds) {
		b := all[id]
		b.Floor = max(b.Floor, floor)
		all[id] = b
	})
	if err != nil {
		next(err)
		return
	}
	a.turns.after(a.turns.lanes.Held(), next)
}

// reduceToPromises replaces a page's entries by a promise for each open proposal up to a time. A proposal whose
// committed ballot is on another page counts as open, which does no harm.
func reduceToPromises(page *message.RoundsReply, upTo uint64) error {
	if page.More {
		page.Last = page.Entries[len(page.Entries)-1].Key
	}
	partitions := byPartition(page.Entries)
	page.Entries = nil
	for name, both := range partitions {
		s, err := decodeRound(both[0], both[1])
		if err != nil {
			return err
		}
		if s.open() && s.acceptor.Accepted.Ballot.Time <= upTo {
			promise := round{acceptor: paxos.Acceptor{Promised: s.acceptor.Accepted.Ballot}}
			page.Entries = append(page.Entries, promise.promised(name))
		}
	}
	return nil
}

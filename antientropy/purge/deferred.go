package purge

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	deferredKey = "purge-deferred"
	// maxAnnouncements bounds the announcements that wait for the disk.
	maxAnnouncements = 4096
)

// deferredTables are the tables that have had deferred writes (coordinator/announce.go). Any member may hold such a
// write, so their rounds need all members. The system entry and the body of VerbAnnounce are the same:
//
//	| version u8 = 1 | msgpack: [storage id, …] |
//
// The reply has the node's metadata epoch in place of the list.
type deferredTables struct {
	storing chan struct{}                   // as Purger.storing
	stored  atomic.Pointer[[]row.StorageID] // ascending
}

func (d *deferredTables) load(s storeapi.System) error {
	d.storing = make(chan struct{}, 1)
	var list []row.StorageID
	err := load(s, deferredKey, &list)
	d.stored.Store(&list)
	return err
}

func (d *deferredTables) list() []row.StorageID { return *d.stored.Load() }

// add records tables durably, and forgets those that were dropped.
func (d *deferredTables) add(s storeapi.System, st *metalog.State, tables []row.StorageID) error {
	d.storing <- struct{}{}
	defer func() { <-d.storing }()
	set := map[row.StorageID]bool{}
	for _, id := range slices.Concat(d.list(), tables) {
		if !st.IsDropped(id) {
			set[id] = true
		}
	}
	list := slices.Sorted(maps.Keys(set))
	if slices.Equal(list, d.list()) {
		return nil
	}
	if err := s.PutSystem(storeapi.Pair{Key: deferredKey, Value: encode(ledgerVersion, list)}); err != nil {
		return err
	}
	d.stored.Store(&list)
	return nil
}

// unpublished returns those of some tables that the metadata doesn't list as deferred yet.
func unpublished(st *metalog.State, tables []row.StorageID) []row.StorageID {
	return slices.DeleteFunc(slices.Clone(tables), func(id row.StorageID) bool {
		_, listed := slices.BinarySearch(st.Deferred, id)
		return listed || st.IsDropped(id)
	})
}

// PublishAnnouncements records in the metadata log what was announced to this node. The leader does that in time,
// except for a node that is about to leave.
func (p *Purger) PublishAnnouncements(ctx context.Context) error {
	tables := unpublished(p.Log.State(), p.deferred.list())
	if len(tables) == 0 {
		return nil
	}
	return p.propose(ctx, &metalog.Entry{Kind: metalog.EntryConfirm, Deferred: tables})
}

// Announce has a node, which may be this one, record that tables have deferred writes. done gets an epoch: no round
// that is closed after it and hears that node is sealed without all members.
func (p *Purger) Announce(to *vnodes.Node, tables []row.StorageID, until time.Time, done func(uint64, error)) {
	body := encode(ledgerVersion, tables)
	answered := func(reply []byte, err error) {
		var epoch uint64
		if err == nil {
			err = decode(ledgerVersion, reply, &epoch)
		}
		done(epoch, err)
	}
	left := time.Until(until)
	switch {
	case left <= 0:
		done(0, rpc.ErrTimeout)
	case to.ID != p.Self:
		p.Transport.Send(&rpc.Call{To: p.Node.Peer(to), Verb: rpc.VerbAnnounce, Body: body, Timeout: left, Done: answered})
	default:
		timer := time.AfterFunc(left, func() { done(0, rpc.ErrTimeout) }) // the disk may stall
		enqueue(p.announced, &rpc.Inbound{Body: body, Reply: func(reply []byte, err error) {
			if timer.Stop() {
				answered(reply, err)
			}
		}})
	}
}

// RecordAnnouncements serves Announce until ctx ends. Clients wait for it, so it starts before Run does.
func (p *Purger) RecordAnnouncements(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case in := <-p.announced:
			var tables []row.StorageID
			err := decode(ledgerVersion, in.Body, &tables)
			if err == nil {
				err = p.deferred.add(p.System, p.Log.State(), tables)
			}
			if m, ok := p.Log.State().Member(p.Self); err == nil && ok && m.State == vnodes.StateLeaving {
				err = p.PublishAnnouncements(ctx)
			}
			// The epoch is read afterwards, so it includes every close whose leader got a report without the tables.
			// Other entries don't matter, and a coordinator whose disk hangs could not apply them.
			st := p.Log.State()
			in.Reply(encode(ledgerVersion, max(st.Horizons.Epoch, st.RingEpoch)), err)
		}
	}
}

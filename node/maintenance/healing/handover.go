package healing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// maxHandoverRetry bounds the pause while no replica of a range accepts rows. The pause doubles from minRetry on.
const maxHandoverRetry = 8 * time.Second

// Handover looks after the stores that a node has set aside. It sends their readable rows to the other replicas, and
// deletes a store when its space is needed, or a later store has been handed over (room.go).
//
// Invariants:
//  1. The new node does not join before the handover has ended. Until then its old host id is a replica that is down,
//     so no purge horizon passes a write that only the old store has.
//  2. Nothing is sent that a purged tombstone may have covered.
//  3. A store is deleted only after its handover has ended, and the record says so.
type Handover struct {
	Self      vnodes.HostID
	Dir       *Directory
	Cluster   peers.Cluster
	Transport rpc.Transport
	State     func() *metalog.State
	// Open opens a damaged store for reads of a state's tables.
	Open func(ctx context.Context, dir string, st *metalog.State) (*storage.Engine, error)

	waitsFor  atomic.Pointer[string] // why the last attempt failed; nil if it did not
	deletedAt time.Time              // only MakeRoom uses it
}

// Pending returns why the node must not join the ring yet.
func (h *Handover) Pending() error {
	stores := h.Dir.storesAt(handingOver)
	if len(stores) == 0 {
		return nil
	}
	text := "the readable rows in " + h.Dir.pathOf(stores[0]) + " are being handed to the other replicas"
	if why := h.waitsFor.Load(); why != nil {
		text += ", which cannot go on: " + *why
	}
	return errors.New(text)
}

// Run hands over the stores that wait for that. REQUIRES: the node is a member.
func (h *Handover) Run(ctx context.Context) {
	background.Loop(ctx, background.Job{Name: "damaged_store_handover", AtStart: true, Step: h.step})
}

func (h *Handover) step(ctx context.Context, run *background.Run) error {
	stores := h.Dir.storesAt(handingOver)
	if len(stores) == 0 {
		run.Skip()
		run.Drained()
	}
	for _, s := range stores {
		if err := h.handOver(ctx, s); err != nil {
			return err // ctx has ended
		}
		if err := h.Dir.deleteSuperseded(); err != nil {
			h.Dir.logger.Warn("cannot delete an earlier damaged store", "why", err)
		}
	}
	return nil
}

// retry repeats an attempt until it succeeds or ctx ends.
func (h *Handover) retry(ctx context.Context, attempt func() error) error {
	defer h.waitsFor.Store(nil)
	for pause := minRetry; ; pause = min(2*pause, maxHandoverRetry) {
		err := attempt()
		if err == nil {
			return ctx.Err()
		}
		h.waitsFor.Store(new(err.Error()))
		if err := clock.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// handOver sends the rows of a store and of the checkpoints of its cuts, and records that.
func (h *Handover) handOver(ctx context.Context, s asideStore) error {
	t, path := &transfer{Handover: h}, h.Dir.pathOf(s)
	var names []string
	err := h.retry(ctx, func() (err error) {
		names, err = h.Dir.record.fs.List(path)
		return t.skipUnreadable(err)
	})
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, integrity.SalvagePrefix) })
	for _, name := range append(names, storeFolder) {
		if err == nil {
			err = t.sendStore(ctx, filepath.Join(path, name))
		}
	}
	if s.Incomplete = t.incomplete; err != nil {
		return err
	}
	if s.Incomplete == "" {
		h.Dir.logger.Info("the other replicas now have all readable rows of the damaged store", "store", path, "sent", t.sent)
	} else {
		h.Dir.logger.Error("the damaged store was not handed over completely; writes that no other replica has may be LOST",
			"store", path, "sent", t.sent, "why", s.Incomplete)
	}
	return h.retry(ctx, func() error { return h.Dir.advance(s, handedOver) })
}

// transfer is the handover of one set-aside folder.
type transfer struct {
	*Handover
	from       *storage.Engine
	sent       int    // rows and partition headers
	incomplete string // the first reason for asideStore.Incomplete
}

// skipUnreadable takes an error of the damaged store. It returns those that the machine causes, and that are worth waiting
// for. Others only make the handover incomplete, because the node must become a replica in any case.
func (t *transfer) skipUnreadable(err error) error {
	passing := []error{syscall.ENOSPC, syscall.EMFILE, syscall.ENFILE, os.ErrPermission, storeapi.ErrDiskFull, core.ErrLocked}
	if err == nil || slices.ContainsFunc(passing, func(kind error) bool { return errors.Is(err, kind) }) {
		return err
	}
	t.incomplete = cmp.Or(t.incomplete, err.Error())
	return nil
}

// sendStore sends the rows of one store. It fails only when ctx ends.
func (t *transfer) sendStore(ctx context.Context, dir string) error {
	st := t.State()
	err := t.retry(ctx, func() (err error) {
		t.from, err = t.Open(ctx, dir, st)
		return t.skipUnreadable(err)
	})
	if t.from == nil {
		return err
	}
	defer func() { _ = t.from.Close() }() // its rows were only read
	tables := st.Catalog.Stored()
	for i, table := range tables {
		background.Progress(ctx, int64(i), int64(len(tables)), "tables")
		for at := vnodes.FirstBoundary; at != vnodes.LastBoundary && !table.Options.Memory && err == nil; {
			err = t.retry(ctx, func() error {
				end, err := t.sendRun(ctx, table.Storage, at)
				if err != nil {
					return fmt.Errorf("%s: %w", table.FullName(), err)
				}
				at = end
				return nil
			})
		}
	}
	return err
}

// sendRun sends the rows from a boundary to the next change of replicas, and returns where that is. It doesn't ask whether
// the old node was one of them, because a range may have moved away before that node could hand its rows over.
func (t *transfer) sendRun(ctx context.Context, id row.StorageID, at vnodes.Boundary) (vnodes.Boundary, error) {
	st := t.State()
	table, ok := st.Catalog.TableByStorage(id)
	if !ok || at == vnodes.FirstBoundary && t.isEmpty(ctx, id, vnodes.RangeBetween(at, vnodes.LastBoundary)) {
		return vnodes.LastBoundary, nil
	}
	replicas, end := st.Ring.Place(st.Catalog.ReplicationOf(table, st.Ring)).RunAfter(at)
	span := vnodes.RangeBetween(at, end)
	if t.isEmpty(ctx, id, span) {
		return end, nil
	}
	// The session has no Now, so that a wrong clock strips no value from the rows that move.
	session := &stream.Session{
		Table: id, Range: span, Needs: st.Epoch, Ring: st.RingEpoch, Ordered: table.Ordered != nil, Urgent: true,
		Store: t.from, Transport: t.Transport,
		Offer: func(m *row.Mutation) row.Mutation { return t.trim(table, st.Horizons.At(id, m.Token), m) },
	}
	old, next := t.recipients(st, replicas.Old), t.recipients(st, replicas.New)
	if replicas.Moving() && len(old) > 0 { // the move may have streamed the range already, and may still be cancelled
		if err := t.sendToAny(ctx, session, old); err != nil || len(next) == 0 {
			return end, err
		}
	}
	return end, t.sendToAny(ctx, session, next)
}

// isEmpty reports whether the store is known to have nothing in a range.
func (t *transfer) isEmpty(ctx context.Context, id row.StorageID, r vnodes.Range) bool {
	page, err := t.from.Read(ctx, &storeapi.ReadSpec{Storage: id, Range: r, ByteLimit: 1}, nil)
	if err != nil {
		return false
	}
	ms, stop, err := row.PageMutations(id, page)
	return err == nil && len(ms) == 0 && stop == nil
}

// trim leaves out what a purged tombstone may have covered. Up to Agreed, the other replicas have all that is still valid.
// In a past that was reopened, a backdated write can't be told from a deleted one.
func (t *transfer) trim(table *schema.Table, h row.Horizon, m *row.Mutation) row.Mutation {
	left := m.Above(h.Agreed)
	if fence := h.Stale(0); left.MinTimestamp() <= fence {
		left = left.Above(fence)
		t.incomplete = cmp.Or(t.incomplete, "rows of "+table.FullName()+
			" with timestamps before its last tombstone purge were left out, because they may have been deleted")
	}
	t.sent += len(left.Rows) + min(len(left.Header), 1)
	return left
}

// recipients returns the replicas that can keep rows, those of this node's datacenter first.
func (h *Handover) recipients(st *metalog.State, replicas []*vnodes.Node) []*vnodes.Node {
	var near, far []*vnodes.Node
	me, member := st.Member(h.Self)
	replaced := h.Dir.record.get().Host
	for _, n := range replicas {
		switch {
		case n.State == vnodes.StateRemoving, n.ID.String() == replaced:
		case member && n.DC == me.DC:
			near = append(near, n)
		default:
			far = append(far, n)
		}
	}
	return append(near, far...)
}

// sendToAny runs a session with the first replica that completes it. One replica keeps a write as safe as it was, and
// streaming and repair spread it. To wait for all could take forever: a damaged replica waits for the old node's removal.
func (t *transfer) sendToAny(ctx context.Context, s *stream.Session, replicas []*vnodes.Node) error {
	failed := errors.New("no other replica of a range is up")
	for _, n := range replicas {
		if !t.Cluster.Alive(n.ID) {
			continue
		}
		out, err := s.Run(ctx, []stream.Peer{{ID: n.ID, Addr: t.Cluster.Peer(n)}})
		if err != nil || out.Agreed() {
			return t.skipUnreadable(err)
		}
		failed = fmt.Errorf("%s: %w", n.Address, out.Failed[n.ID])
	}
	return failed
}

// Vitals describes the set-aside stores for nodedb doctor. A deleted store is listed for as long as its incident counts.
func (h *Handover) Vitals() (stores []doctor.OldStore) {
	names := h.Dir.asideNames()
	for _, s := range h.Dir.record.get().Aside {
		at, err := time.Parse(asideName, s.Name)
		exists := slices.Contains(names, s.Name)
		if err == nil && (exists || s.Stage == deleted && h.Dir.now().Sub(at) <= incidentsKept) {
			stores = append(stores, doctor.OldStore{
				Path: h.Dir.pathOf(s), Needed: s.Stage == handingOver, Deleted: !exists, Incomplete: s.Incomplete,
			})
		}
	}
	return stores
}

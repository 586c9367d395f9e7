package admin

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// ingestHead is the header of a VerbIngest message. A table that a restore has created receives its rows as SSTables,
// which bypass the commit log and memtable, where they would delay requests. If that fails (because of a topology
// change or an error), the same rows are sent as writes. Receiving them twice does no harm.
//
//	VerbIngest  | version u8 = 1 | ring epoch u64 | storage u32 | start i64 | end i64 | sorted file (vnodes/storage) |      (big-endian)
type ingestHead struct {
	Version uint8
	Ring    uint64
	Storage row.StorageID
	Start   vnodes.Token // the range of the file's tokens
	End     vnodes.Token
}

const ingestTimeout = 10 * time.Second

// leastRestoredFile is the size from which rows are sent as an SSTable.
var leastRestoredFile = sizes.Vary("admin.leastRestoredFile", 512<<10, 64)

var errNoFiles = errors.New("the table cannot ingest SSTables now")

// restoreBuffers hold a page or a file.
var restoreBuffers = sync.Pool{New: func() any { return new([]byte) }}

// neverPurges reports a table of which no row comes too late.
func neverPurges(t *schema.Table) bool { return t.Options.GCGraceSeconds == math.MaxInt32 }

// sendFile gives the first mutations that have the same owners to all of these, and says how many those are.
func (a *API) sendFile(ctx context.Context, t *schema.Table, ms []row.Mutation) (count int, err error) {
	view, admitted := a.Coordinator.Admission.Enter(a.Cluster)
	defer admitted.Leave()
	place, _, ok := view.PlacementOf(t)
	if !ok || !neverPurges(t) || view.HasGlobalIndex(t.Storage) || view.LogOf(t.Storage) != nil { // only writes get entries and ids
		return len(ms), errNoFiles
	}
	first := vnodes.Boundary{Token: ms[0].Token - 1}
	if place.HasSpans() {
		first = place.SpanOf(ms[0].Token, ms[0].Key).Lower()
	}
	owners, end := place.RunAfter(first)
	head, size := ingestHead{1, view.Ring.Epoch(), t.Storage, ms[0].Token - 1, end.Token}, 0
	for ; count < len(ms) && !end.Precedes(ms[count].Token, ms[count].Key); count++ {
		size += ms[count].Size()
	}
	if size < leastRestoredFile || owners.Moving() || len(owners.Old) == 0 {
		return count, errNoFiles
	}
	if slices.ContainsFunc(owners.Old, func(n *vnodes.Node) bool { return !view.Ring.Awaited(n) || !a.Cluster.Alive(n.ID) }) {
		return count, errNoFiles // writes don't wait for such a replica, and leave hints for it
	}
	body := restoreBuffers.Get().(*[]byte)
	defer buffers.Return(&restoreBuffers, body)
	*body, _ = binary.Append((*body)[:0], binary.BigEndian, head) // of fixed size
	if *body, err = a.Store.AppendSortedFile(ctx, *body, ms[:count]); err != nil {
		return count, err
	}
	// One after the other: a replica holds its writes up while a file goes in, and the others make the quorum meanwhile.
	own, done := false, make(chan error, 1)
	for _, to := range owners.Old {
		if to.ID == a.Self {
			own = true
			continue
		}
		a.Transport.Send(&rpc.Call{To: a.Cluster.Peer(to), Verb: rpc.VerbIngest, Body: *body, Timeout: ingestTimeout, Done: func(_ []byte, err error) { done <- err }})
		if err := errors.Join(<-done, ctx.Err()); err != nil {
			return count, err
		}
	}
	if own { // last: it may change the bytes
		err = a.ingest(ctx, *body)
	}
	return count, err
}

func (a *API) handleIngest(in *rpc.Inbound) {
	a.Go(func() {
		ctx, cancel := context.WithDeadline(a.Jobs.Scheduler().ForJob(context.Background(), restoreJob), in.Deadline)
		defer cancel()
		in.Reply(nil, a.ingest(ctx, in.Body))
	})
}

// ingest takes a file durably. As a write, it counts as in flight under its ring.
func (a *API) ingest(ctx context.Context, body []byte) error {
	var head ingestHead
	at, err := binary.Decode(body, binary.BigEndian, &head)
	if err != nil || head.Version != 1 || head.Start >= head.End {
		return &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "invalid SSTable ingest request: expected version 1"}
	}
	a.ingesting.Lock()
	defer a.ingesting.Unlock()
	view, admitted := a.Coordinator.Admission.Enter(a.Cluster)
	defer admitted.Leave()
	if t, ok := view.Catalog.TableByStorage(head.Storage); !ok || !neverPurges(t) || view.Horizons.Of(t.Storage) != row.NoHorizon || view.Ring.Epoch() != head.Ring {
		return errNoFiles
	}
	in := a.Store.NewIngest(head.Storage, vnodes.Range{Start: head.Start, End: head.End}, 0).Under(ctx)
	defer in.Discard()
	if err := in.Add(body[at:]); err != nil {
		return err
	}
	return in.Commit()
}

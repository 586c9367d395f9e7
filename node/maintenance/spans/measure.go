package spans

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// piecesPerNode is about how many pieces a node measures of one table, for each replica that a span has.
const piecesPerNode = 64

// report is a node's answer to VerbSpans, in MessagePack by field name.
type report struct {
	Ring      uint64
	CleanedUp bool   // the node has deleted the ranges that it lost
	Spare     uint64 // free disk space; 0: unknown
	Pieces    []piece
	Requests  int64 // that it has coordinated since its last report
	Samples   []coordinator.LoadSample
	Working   time.Duration // see Options
}

// piece is the bytes of a span up to a boundary, from the end of the piece before it.
type piece struct {
	Table row.StorageID
	End   vnodes.Boundary
	Bytes uint64
}

// handle answers VerbSpans, one request at a time.
func (b *Balancer) handle(in *rpc.Inbound) {
	if !b.measuring.CompareAndSwap(false, true) {
		in.Reply(nil, errors.New("this node is already measuring its spans"))
		return
	}
	reply := in.Reply
	b.Go(func() {
		defer b.measuring.Store(false)
		r, err := b.measure(context.Background())
		if err != nil {
			reply(nil, err)
			return
		}
		reply(msgpack.Marshal(r))
	})
}

// measure reports the spans of which this node is a replica.
func (b *Balancer) measure(ctx context.Context) (*report, error) {
	view := b.Cluster.View()
	r := &report{Ring: view.Ring.Epoch(), CleanedUp: b.CleanedUp(view.Ring.Epoch()), Spare: b.Spare()}
	r.Requests, r.Samples = b.TakeLoad()
	r.Working = b.Working()
	for _, t := range view.Catalog.OrderedTables() {
		pieces, err := b.measureTable(ctx, view, t)
		if err != nil {
			return nil, err
		}
		r.Pieces = append(r.Pieces, pieces...)
	}
	return r, nil
}

func (b *Balancer) measureTable(ctx context.Context, view *view.View, t *schema.Table) (pieces []piece, err error) {
	place, _, _ := view.PlacementOf(t)
	m := &ruler{
		sizeOf: func(r vnodes.Range) (uint64, error) { return b.Size(t.Storage, r) },
		endsOf: func(r vnodes.Range) (_, _ vnodes.Boundary, _ error) { return b.Ends(t.Storage, r) },
	}
	var own []vnodes.Range
	var sizes []uint64
	var total uint64
	for _, r := range place.Ranges() {
		reporters := r.Replicas.Old
		if vnodes.Includes(reporters, b.Self) {
			own, sizes = append(own, r.Range), append(sizes, m.size(r.Range))
			total += sizes[len(sizes)-1] / uint64(len(reporters))
		}
	}
	spanSize, _ := b.Settings()
	pieceSize := max(total/piecesPerNode, spanSize/1024, 1)
	for i, r := range own {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		parts := max(sizes[i]/pieceSize, 1)
		if sizes[i] > spanSize {
			parts = max(parts, 4)
		}
		for _, p := range m.divide(r, sizes[i], parts) {
			p.Table = t.Storage
			pieces = append(pieces, p)
		}
	}
	return pieces, m.err
}

// ruler measures one table on this node. Its first error sticks.
type ruler struct {
	sizeOf func(vnodes.Range) (uint64, error)
	endsOf func(vnodes.Range) (first, last vnodes.Boundary, err error)
	err    error
}

func (m *ruler) size(r vnodes.Range) (bytes uint64) {
	if m.err == nil {
		bytes, m.err = m.sizeOf(r)
	}
	return bytes
}

// midway returns a boundary with partitions of a range on both sides, or false if a span can end at none.
func (m *ruler) midway(r vnodes.Range) (middle vnodes.Boundary, found bool) {
	if m.err != nil {
		return middle, false
	}
	var first, last vnodes.Boundary
	if first, last, m.err = m.endsOf(r); m.err != nil || first == last {
		return middle, false
	}
	middle = vnodes.Midway(first, last)
	return middle, len(middle.Key) <= vnodes.MaxSpanKey
}

// divide cuts a range into pieces of about equal size, by binary searches over its keys. A partition that is larger than
// that is a piece of its own.
func (m *ruler) divide(r vnodes.Range, total, parts uint64) (pieces []piece) {
	start, before := r.Lower(), uint64(0)
	end := func(at vnodes.Boundary, upTo uint64) {
		if upTo = min(upTo, total); start.Less(at) && at.Less(r.Upper()) && upTo > before {
			pieces = append(pieces, piece{End: at, Bytes: upTo - before})
			start, before = at, upTo
		}
	}
	for part := uint64(1); part < parts; part++ {
		want := uint64(math.Ceil(float64(total) * float64(part) / float64(parts)))
		if want <= before {
			continue
		}
		low, high, lowSize, highSize := start, r.Upper(), before, total // want is reached at high, and not at low
		for highSize-lowSize > total/parts/8 {
			middle, found := m.midway(vnodes.RangeBetween(low, high))
			if !found {
				end(low, lowSize)
				break
			}
			if upTo := m.size(vnodes.RangeBetween(r.Lower(), middle)); upTo >= want {
				high, highSize = middle, upTo
			} else {
				low, lowSize = middle, upTo
			}
		}
		end(high, highSize)
	}
	return append(pieces, piece{End: m.behindLast(vnodes.RangeBetween(start, r.Upper())), Bytes: total - before})
}

// behindLast returns a boundary right behind the last partition of a range. At the range's end, its bytes would seem to
// lie where there is nothing.
func (m *ruler) behindLast(r vnodes.Range) (last vnodes.Boundary) {
	if m.err == nil {
		_, last, m.err = m.endsOf(r)
	}
	switch {
	case last.Key == "":
		return r.Upper()
	case len(last.Key) > vnodes.MaxSpanKey:
		return vnodes.Earlier(vnodes.Boundary{Token: last.Token}, r.Upper())
	}
	return last
}

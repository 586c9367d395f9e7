package spans

import (
	"context"
	"errors"
	"math"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// piecesPerNode is about how many pieces a node measures of one table.
const piecesPerNode = 64

// report is a node's answer to VerbSpans, in MessagePack by field name.
type report struct {
	Ring      uint64
	CleanedUp bool   // the node has deleted the ranges that it lost
	Spare     uint64 // free disk space; 0: unknown
	Pieces    []piece
	Requests  int64 // that it has coordinated since its last report
	Samples   []coordinator.LoadSample
}

// piece is the bytes of a span up to a token, from the end of the piece before it.
type piece struct {
	Table row.StorageID
	End   vnodes.Token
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

// measure reports the spans of which this node is the first replica, so that each span is reported once.
func (b *Balancer) measure(ctx context.Context) (*report, error) {
	view := b.Cluster.View()
	r := &report{Ring: view.Ring.Epoch(), CleanedUp: b.CleanedUp(view.Ring.Epoch()), Spare: b.Spare()}
	r.Requests, r.Samples = b.TakeLoad()
	for _, t := range view.Catalog.OrderedTables() {
		pieces, err := b.measureTable(ctx, view, t)
		if err != nil {
			return nil, err
		}
		r.Pieces = append(r.Pieces, pieces...)
	}
	return r, nil
}

func (b *Balancer) measureTable(ctx context.Context, view *coordinator.View, t *schema.Table) (pieces []piece, err error) {
	place, _, _ := view.PlacementOf(t)
	size := func(r vnodes.Range) (bytes uint64) {
		if err == nil {
			bytes, err = b.Size(t.Storage, r)
		}
		return bytes
	}
	var own []vnodes.Range
	var sizes []uint64
	var total uint64
	for _, r := range place.Ranges() {
		if len(r.Replicas.Old) > 0 && r.Replicas.Old[0].ID == b.Self {
			own, sizes = append(own, r.Range), append(sizes, size(r.Range))
			total += sizes[len(sizes)-1]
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
		for _, p := range divide(r, sizes[i], parts, size) {
			p.Table = t.Storage
			pieces = append(pieces, p)
		}
	}
	return pieces, err
}

// divide cuts a range into pieces of about equal size, by binary searches over its tokens. A token that is larger than
// that is a piece of its own.
func divide(r vnodes.Range, total, parts uint64, size func(vnodes.Range) uint64) (pieces []piece) {
	start, before := r.Start, uint64(0)
	end := func(last vnodes.Token, upTo uint64) {
		if upTo = min(upTo, total); last > start && last < r.End && upTo > before {
			pieces = append(pieces, piece{End: last, Bytes: upTo - before})
			start, before = last, upTo
		}
	}
	for part := uint64(1); part < parts; part++ {
		want := uint64(math.Ceil(float64(total) * float64(part) / float64(parts)))
		if want <= before {
			continue
		}
		low, high, belowSize, highSize := start, r.End, before, total // want is reached at high, and not at low
		for uint64(high-low) > 1 && highSize-belowSize > total/parts/8 {
			middle := low + vnodes.Token(uint64(high-low)/2)
			if upTo := size(vnodes.Range{Start: r.Start, End: middle}); upTo >= want {
				high, highSize = middle, upTo
			} else {
				low, belowSize = middle, upTo
			}
		}
		if uint64(high-low) == 1 {
			end(low, belowSize)
		}
		end(high, highSize)
	}
	return append(pieces, piece{End: r.End, Bytes: total - before})
}

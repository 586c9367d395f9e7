package stream

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// sliceBytes is the least size on disk of the slices in which a large range is compared.
var sliceBytes = sizes.Vary[uint64]("stream.sliceBytes", 32<<20, 1<<10)

// Session compares one token range of one table between this node and the other owners, and makes them equal.
//
// Outline (DESIGN.md has the reasons):
//
//	slice    a large range is compared slice by slice, each by the following steps
//	root     this node reads its range once and cuts it into even pieces; each peer answers the sums of the same pieces
//	descend  a piece that differs is cut finer: evenly by tokens, or inside large partitions at this node's own rows (pair.go)
//	settle   pieces of a few items wait a moment, since a write on its way makes replicas differ too
//	exchange hashes of their items are compared; what this node lacks is fetched and written here, then what the peer lacks is pushed (exchange.go)
//
// All peers are asked for their root at once. Then they are compared one after the other, in the order given. Where a
// later one may have had more than an earlier one, the earlier one is compared again. So at the end all that any of
// them held when the session began is durable on all that answered.
//
// Invariants:
//  1. A session only ever adds: it writes merged rows with their own timestamps through the replica's ordinary write path, owners only.
//  2. The header of a large partition is moved before its rows, which it may delete. That of a small one goes with them, in one mutation.
//  3. Memory is bounded: MaxRoot sums of a range, twice for each peer, maxLeaves intervals, and what one message brings.
type Session struct {
	Table row.StorageID
	Range vnodes.Range // does not wrap
	Needs uint64       // newest metadata entry depended on
	Ring  uint64       // entry that last changed the ring
	Now   int64        // unix seconds
	// Ordered says that the table's tokens are no hashes, so that even parts of them would be uneven parts of its rows.
	Ordered bool

	Store     Store
	Transport rpc.Transport
	// Apply writes mutations on this node's own replica; done: durably.
	Apply  func(needs, ring uint64, mutations [][]byte, done func(error))
	Pace   *Pace
	Settle time.Duration // how long a write on its way is given
	Urgent bool          // the peers' pace is not for it either
	// Report is told of each difference, and nothing is moved; nil: what differs is moved.
	Report func(Difference)
	// Offer, if set, makes the session one-way: nothing is fetched, and a peer gets what Offer leaves of each mutation
	// that it lacks. Store then need not be a replica.
	Offer func(*row.Mutation) row.Mutation
}

// Peer is another owner of the range.
type Peer struct {
	ID   vnodes.HostID
	Addr rpc.Peer
	// Distant says that the peer is in another datacenter than this node, which is DC.
	Distant bool
	DC      string
}

// Difference is a header or row that is not the same on this node and a peer.
type Difference struct {
	Peer       vnodes.HostID
	Token      vnodes.Token
	Key        []byte
	Clustering []byte // nil: the partition's header (its deletions and statics)
	Here       bool   // this node holds something there
	There      bool   // the peer does
}

// Outcome is what became of a session.
type Outcome struct {
	Items      uint64 // that this node holds
	Rows       uint64 // rows and headers that differed, counted for each peer that differed from this node
	Partitions uint64 // of those
	// Differed counts pieces that differed at a first look, also those that were equal, or written to, at the next. Where it is not zero a session that only
	// looks has seen no agreement: what one owner held may have been overwritten, in part, before the second look.
	Differed uint64
	Fetched  uint64 // rows and headers written here
	Pushed   uint64 // and to peers
	Sent     uint64 // bytes of messages
	Received uint64
	Scanned  uint64 // bytes read here
	Unread   bool   // no owner had changed since all were equal (RunUnlessSame)
	Stamp    Stamp  // this node's, from before it read (RunUnlessSame)
	// Failed has the peers that could not be compared to the end, and why.
	Failed map[vnodes.HostID]error
}

// Agreed reports whether all that each owner held at the beginning is now held by all.
func (o *Outcome) Agreed() bool { return len(o.Failed) == 0 }

// Run compares with each peer. A peer that fails is left out and named in the outcome; an error means that this node itself can't go on.
func (s *Session) Run(ctx context.Context, peers []Peer) (*Outcome, error) {
	out := &Outcome{Failed: map[vnodes.HostID]error{}}
	if len(peers) == 0 {
		return out, nil
	}
	spans, err := s.slices()
	if err != nil {
		return out, &ownError{err}
	}
	for _, span := range spans {
		slice := *s
		slice.Range = span
		if err := slice.compare(ctx, peers, out); err != nil {
			return out, err
		}
		peers = slices.DeleteFunc(slices.Clone(peers), func(p Peer) bool { return out.Failed[p.ID] != nil })
	}
	return out, nil
}

// slices cuts the range into parts of about sliceBytes. The peers read a part right after this node, so few writes fall
// in between. Each such write makes a piece differ, which all replicas then read again.
func (s *Session) slices() ([]vnodes.Range, error) {
	if s.Ordered || s.Range.HasKeys() {
		return []vnodes.Range{s.Range}, nil
	}
	size, err := s.Store.Size(s.Table, s.Range)
	return s.Range.Split(size / sliceBytes), err
}

// compare runs the session on its whole range at once, and adds the result to out.
func (s *Session) compare(ctx context.Context, peers []Peer, out *Outcome) error {
	pairs := make([]*pair, 0, len(peers))
	local := scanner{store: s.Store, table: s.Table, now: s.Now, pace: s.Pace, left: -1}
	defer func() {
		out.Scanned += local.read
		for _, p := range pairs {
			p.count(out)
		}
	}()
	for _, peer := range peers {
		scan := scanner{store: s.Store, table: s.Table, now: s.Now, pace: s.Pace, left: -1}
		pairs = append(pairs, &pair{s: s, peer: peer, remote: remote{s: s, peer: peer.Addr}, scan: scan})
	}
	own, items, err := s.root(ctx, &local)
	if err != nil {
		return err
	}
	out.Items += items
	whole, lateHeaders := merkle.OfRange(s.Range, len(own)), map[int]bool{} // by piece, fetched after the first pair
	passOn := len(pairs) > 1 && s.Offer == nil
	for i, p := range pairs {
		p.gotHeader = func(token vnodes.Token, key []byte) {
			walker := whole.Walk(0)
			lateHeaders[walker.Piece(token, key, nil)] = true
		}
		if p.root == nil && p.failed == nil {
			askRoots(ctx, pairs[i:], len(own))
		}
		if err := s.blame(ctx, out, p.peer, p.compare(ctx, own, pairs[i+1:])); err != nil {
			return err
		}
		if i == 0 {
			clear(lateHeaders)
		}
		passOn = passOn && (s.Report == nil || p.found == 0) // a verification has failed already
		if passOn && p.failed == nil {
			// It doesn't suffice to know what was fetched: a read repair or a hint may have brought the peer's rows first.
			differed := piecesWhere(own, func(piece int) bool { return !own[piece].Equal(p.root[piece]) })
			if own, err = s.reread(ctx, &local, own, differed); err != nil {
				return err
			}
		}
	}
	if passOn {
		if err := s.passOn(ctx, &local, pairs, own, lateHeaders, out); err != nil {
			return err
		}
	}
	return awaitOwnReads(ctx, &local, pairs)
}

// passOn gives each peer what this node has got from the later ones. Then it compares all peers once more in the pieces
// of lateHeaders, to which it may add itself. A deletion among them may have hidden a row from its holder's first sums,
// so that no other peer has got either.
func (s *Session) passOn(
	ctx context.Context, local *scanner, pairs []*pair, own []merkle.Sum, lateHeaders map[int]bool, out *Outcome,
) error {
	compareAgain := func(p *pair, pieces []int) error {
		if out.Failed[p.peer.ID] != nil {
			return nil
		}
		return s.blame(ctx, out, p.peer, p.again(ctx, own, pieces))
	}
	for i, p := range pairs {
		lacks := func(piece int) bool { return p.failed == nil && p.mayLack(piece, own[piece], pairs[i+1:]) }
		if err := compareAgain(p, piecesWhere(own, lacks)); err != nil {
			return err
		}
	}
	pieces := slices.Sorted(maps.Keys(lateHeaders))
	own, err := s.reread(ctx, local, own, pieces)
	for i := 0; err == nil && i < len(pairs); i++ {
		err = compareAgain(pairs[i], pieces)
	}
	return err
}

// piecesWhere returns the numbers of some pieces of a cut.
func piecesWhere(sums []merkle.Sum, wanted func(piece int) bool) (pieces []int) {
	for i := range sums {
		if wanted(i) {
			pieces = append(pieces, i)
		}
	}
	return pieces
}

// reread returns this node's sums of the first cut, with some pieces read anew.
func (s *Session) reread(ctx context.Context, local *scanner, own []merkle.Sum, pieces []int) ([]merkle.Sum, error) {
	if len(pieces) == 0 {
		return own, nil
	}
	ctx, _, end := sched.Join(ctx)
	defer end()
	whole, fresh := merkle.OfRange(s.Range, len(own)), slices.Clone(own)
	for _, i := range pieces {
		fresh[i] = merkle.Sum{}
		if _, err := local.sum(ctx, new(whole.Piece(i)), anyChunk, func(it *item) { add(&fresh[i], it) }); err != nil {
			return nil, &ownError{err}
		}
	}
	return fresh, nil
}

// awaitOwnReads returns once all that a session has read on this node is durable.
func awaitOwnReads(ctx context.Context, local *scanner, pairs []*pair) error {
	err := local.awaitDurable(ctx)
	for i := 0; err == nil && i < len(pairs); i++ {
		err = pairs[i].scan.awaitDurable(ctx)
	}
	if err != nil {
		return &ownError{err}
	}
	return nil
}

// askRoots asks those peers at once for the sums of the range's first cut whose sums aren't known.
func askRoots(ctx context.Context, pairs []*pair, pieces int) {
	var all sync.WaitGroup
	for _, p := range pairs {
		if p.root == nil && p.failed == nil {
			all.Go(func() { p.root, p.failed = p.remote.sums(ctx, []merkle.Interval{merkle.OfRange(p.s.Range, pieces)}) })
		}
	}
	all.Wait()
}

// ownError is a failure of this node's own replica.
type ownError struct{ err error }

func (e *ownError) Error() string { return "this node: " + e.err.Error() }
func (e *ownError) Unwrap() error { return e.err }

// blame notes a peer's failure, or gives it back where it is not the peer's.
func (s *Session) blame(ctx context.Context, out *Outcome, peer Peer, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if own, ok := err.(*ownError); ok {
		return own
	}
	out.Failed[peer.ID] = err
	return nil
}

// root reads this node's range and gives the sums of its first cut, and the number of its items.
func (s *Session) root(ctx context.Context, local *scanner) ([]merkle.Sum, uint64, error) {
	iv := merkle.OfRange(s.Range, merkle.MaxRoot)
	var parts []merkle.Part // those that hold anything: most ranges are small
	walker := iv.Walk(0)
	_, err := local.sum(ctx, &iv, anyChunk, func(it *item) {
		piece := walker.Piece(it.token, it.key, it.clustering)
		if len(parts) == 0 || parts[len(parts)-1].Piece != piece {
			parts = append(parts, merkle.Part{Piece: piece})
		}
		add(&parts[len(parts)-1].Sum, it)
	})
	if err != nil {
		return nil, 0, &ownError{err}
	}
	var all merkle.Sum
	for i := range parts {
		all.Join(parts[i].Sum)
	}
	if iv.Pieces() == 1 {
		return []merkle.Sum{all}, all.Items, nil
	}
	return merkle.Fold(parts, merkle.MaxRoot, merkle.RootPieces(all)), all.Items, nil
}

// apply writes here and waits until it is durable.
func (s *Session) apply(ctx context.Context, mutations [][]byte) error {
	return together(mutations, func(part [][]byte) error { return s.applyPart(ctx, part) })
}

func (s *Session) applyPart(ctx context.Context, mutations [][]byte) error {
	defer sched.Pause(ctx)()
	ch := make(chan error, 1)
	s.Apply(s.Needs, s.Ring, mutations, func(err error) { ch <- err })
	select {
	case err := <-ch:
		if err != nil {
			return &ownError{fmt.Errorf("write the rows received from a peer: %w", err)}
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

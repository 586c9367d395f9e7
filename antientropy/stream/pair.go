package stream

import (
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// wholeItems is how many items a piece of whole partitions may have, and not be cut inside them: what one write did to a partition shall arrive together.
const wholeItems = 4 * merkle.LeafItems

var (
	// batchPieces is how many differing pieces are cut finer at a time.
	batchPieces = sizes.Vary("stream.batchPieces", 256, 1)
	// maxLeaves bounds the differing pieces that wait to settle.
	maxLeaves = sizes.Vary("stream.maxLeaves", 8192, 4)
	// maxListed is how many items a piece may have whose hashes are listed at once, with those of other pieces.
	maxListed = sizes.Vary[uint64]("stream.maxListed", 4096, 2)
	// batchItems bounds the items, of both nodes, in the large leaves that are listed together.
	batchItems = sizes.Vary[uint64]("stream.batchItems", 1<<15, 2)
	// densePoints: a piece of a series table is not cut further if one side lacks at least one of so many points. Every
	// smaller piece would decode a whole chunk again, which costs more than listing that many hashes.
	densePoints = sizes.Vary[uint64]("stream.densePoints", 256, 2)
)

// pair is this node and one peer.
type pair struct {
	s      *Session
	peer   Peer
	remote remote
	scan   scanner
	root   []merkle.Sum // the peer's sums of the first cut; nil: not asked for, or outdated
	failed error        // why the peer gave none
	given  []merkle.Sum // this node's sums of that cut when the peer was compared; the peer now has those rows too
	leaves []leaf
	found  uint64    // leaves so far
	latest time.Time // when the newest of leaves was found to differ

	gotHeader func(vnodes.Token, []byte) // is told of each partition whose header is fetched

	partitions      distinct // that differed
	rows            uint64   // and rows
	fetched, pushed uint64
}

// piece is an interval that differs.
type piece struct {
	iv          merkle.Interval
	own, theirs merkle.Sum
	heads       *piece // the piece around it whose headers were exchanged; nil: none were
}

// leaf is a piece that is not cut any more.
type leaf struct {
	iv          merkle.Interval
	own, theirs uint64 // items
	heads       *piece
}

// large reports whether a leaf is moved window by window: one side has little or nothing there, the other much.
func (l *leaf) large() bool {
	most := max(l.own, l.theirs)
	return most > wholeItems || most > merkle.LeafItems && min(l.own, l.theirs) == 0
}

// count adds a pair's figures.
func (p *pair) count(out *Outcome) {
	out.Rows += p.rows
	out.Differed += p.found
	out.Partitions += p.partitions.count
	out.Fetched += p.fetched
	out.Pushed += p.pushed
	out.Sent += p.remote.sent
	out.Received += p.remote.received
	out.Scanned += p.scan.read
}

// compare goes through the whole range. later are the pairs that are compared afterwards.
func (p *pair) compare(ctx context.Context, own []merkle.Sum, later []*pair) error {
	if p.failed != nil {
		return p.failed
	}
	if p.s.Report == nil {
		p.relayTo(later, own)
	}
	p.given = own
	iv := merkle.OfRange(p.s.Range, len(own))
	return p.descend(ctx, differing(nil, &iv, own, p.root, nil))
}

// mayLack reports whether this node may have got something from the later pairs that the peer lacks, in a piece of the
// first cut. own is this node's sum of it after all pairs.
func (p *pair) mayLack(piece int, own merkle.Sum, later []*pair) bool {
	return !own.Equal(p.given[piece]) && slices.ContainsFunc(later, func(q *pair) bool {
		return q.failed == nil && !q.root[piece].Equal(p.root[piece]) && !q.root[piece].Equal(p.given[piece])
	})
}

// again compares some pieces of the first cut once more.
func (p *pair) again(ctx context.Context, own []merkle.Sum, pieces []int) error {
	whole := merkle.OfRange(p.s.Range, len(own))
	var ivs []merkle.Interval
	var sums []merkle.Sum
	for _, i := range pieces {
		ivs, sums = append(ivs, whole.Piece(i)), append(sums, own[i])
	}
	theirs, err := p.remote.sums(ctx, ivs)
	if err != nil {
		return err
	}
	var frontier []piece
	for i := range ivs {
		frontier = differing(frontier, &ivs[i], sums[i:i+1], theirs[i:i+1], nil)
	}
	return p.descend(ctx, frontier)
}

// differing appends the pieces of an interval whose sums differ.
func differing(to []piece, iv *merkle.Interval, own, theirs []merkle.Sum, heads *piece) []piece {
	for i := range own {
		if !own[i].Equal(theirs[i]) {
			to = append(to, piece{iv: iv.Piece(i), own: own[i], theirs: theirs[i], heads: heads})
		}
	}
	return to
}

// descend cuts differing pieces finer, depth first and in order, until they are leaves. It is one task, or each
// small scan would queue for a slice.
func (p *pair) descend(ctx context.Context, frontier []piece) error {
	if len(frontier) == 0 {
		return nil
	}
	ctx, _, end := sched.Join(ctx)
	defer end()
	stack := [][]piece{frontier}
	for len(stack) > 0 {
		top := stack[len(stack)-1]
		batch := top[:min(batchPieces, len(top))]
		if stack[len(stack)-1] = top[len(batch):]; len(batch) == len(top) {
			stack = stack[:len(stack)-1]
		}
		inner := p.split(batch)
		if len(p.leaves) >= maxLeaves {
			if err := p.settle(ctx); err != nil {
				return err
			}
		}
		finer, err := p.refine(ctx, inner)
		if err != nil {
			return err
		}
		if len(finer) > 0 {
			stack = append(stack, finer)
		}
	}
	return p.settle(ctx)
}

// split takes the leaves out of a batch and gives the rest.
func (p *pair) split(batch []piece) (inner []piece) {
	for _, q := range batch {
		most := max(q.own.Items, q.theirs.Items)
		small := most <= merkle.LeafItems || most <= wholeItems && q.heads == nil && p.byPlace(&q)
		oneSided := q.own.Items == 0 || q.theirs.Items == 0
		if !small && !oneSided {
			inner = append(inner, q)
			continue
		}
		p.leaf(q)
	}
	return inner
}

// splitDense makes leaves of the pieces of a series table that differ all over, and gives the rest. Their headers are equal.
func (p *pair) splitDense(batch []piece) (sparse []piece) {
	if !newHasher(p.s.Store, p.s.Table).isSeries {
		return batch
	}
	for _, q := range batch {
		if most := max(q.own.Items, q.theirs.Items); q.heads != nil && (most-min(q.own.Items, q.theirs.Items))*densePoints >= most {
			p.leaf(q)
		} else {
			sparse = append(sparse, q)
		}
	}
	return sparse
}

func (p *pair) leaf(q piece) {
	p.latest = time.Now()
	p.found++
	p.leaves = append(p.leaves, leaf{q.iv, q.own.Items, q.theirs.Items, q.heads})
}

// refine cuts each piece, compares its parts, and gives those that differ.
func (p *pair) refine(ctx context.Context, batch []piece) ([]piece, error) {
	if len(batch) == 0 {
		return nil, nil
	}
	if err := p.exchangeHeads(ctx, batch); err != nil {
		return nil, err
	}
	if batch = p.splitDense(batch); len(batch) == 0 {
		return nil, nil
	}
	ivs := make([]merkle.Interval, len(batch))
	own := make([][]merkle.Sum, len(batch))
	for i := range batch {
		var err error
		if ivs[i], own[i], err = p.cut(ctx, &batch[i]); err != nil {
			return nil, &ownError{err}
		}
	}
	theirs, err := p.remote.sums(ctx, ivs)
	if err != nil {
		return nil, err
	}
	var finer []piece
	for i := range ivs {
		n := ivs[i].Pieces()
		if n > 1 {
			finer = differing(finer, &ivs[i], own[i], theirs[:n], batch[i].heads)
		} else if !own[i][0].Equal(theirs[0]) { // it can't be cut: its items are compared one by one, however many
			p.leaf(piece{ivs[i], own[i][0], theirs[0], batch[i].heads})
		}
		theirs = theirs[n:]
	}
	return finer, nil
}

// byPlace reports whether a piece is to be cut at rows rather than between partitions.
func (p *pair) byPlace(q *piece) bool {
	even := merkle.EvenPieces(q.own)
	width := uint64(q.iv.Upper.Token) - uint64(q.iv.Lower.Token)
	return even == 0 || !p.s.Ordered && (!q.iv.Tokens() || width < 2*uint64(even))
}

// exchangeHeads makes the headers equal in pieces that are about to be cut inside partitions.
func (p *pair) exchangeHeads(ctx context.Context, batch []piece) error {
	if p.s.Report != nil {
		return nil
	}
	var pieces []*piece
	for i := range batch {
		if q := &batch[i]; q.heads == nil && p.byPlace(q) {
			q.heads = new(*q)
			pieces = append(pieces, q.heads)
		}
	}
	return p.moveHeads(ctx, pieces)
}

// exchangeHeadsAgain makes the headers of settled leaves in large partitions equal. A deletion that one side got after the
// first exchange has hidden its rows from the comparison, so the other side needs the deletion instead.
func (p *pair) exchangeHeadsAgain(ctx context.Context, leaves []leaf) error {
	var pieces []*piece
	for _, l := range leaves {
		if l.heads != nil {
			pieces = append(pieces, l.heads)
		}
	}
	return p.moveHeads(ctx, slices.Compact(pieces))
}

// moveHeads makes the headers of pieces equal, which are in order.
func (p *pair) moveHeads(ctx context.Context, pieces []*piece) error {
	var ivs []merkle.Interval
	for _, q := range pieces {
		if q.theirs.Items <= maxListed {
			ivs = append(ivs, q.iv)
		} else if err := p.windows(ctx, &q.iv, true); err != nil {
			return err
		}
	}
	return p.exchange(ctx, ivs, true)
}

// cut cuts a piece finer and reads this node's own sums of its parts.
func (p *pair) cut(ctx context.Context, q *piece) (iv merkle.Interval, sums []merkle.Sum, err error) {
	iv = merkle.Interval{Lower: q.iv.Lower, Upper: q.iv.Upper}
	if p.byPlace(q) {
		return p.cutByPlace(ctx, iv, (q.own.Items+merkle.Fanout-1)/merkle.Fanout)
	}
	if p.s.Ordered {
		return p.cutByKey(ctx, iv, (q.own.Partitions+merkle.Fanout-1)/merkle.Fanout)
	}
	iv.Even = merkle.EvenPieces(q.own)
	sums = make([]merkle.Sum, iv.Even)
	walker := iv.Walk(0)
	_, err = p.scan.sum(ctx, &iv, anyChunk, func(it *item) {
		add(&sums[walker.Piece(it.token, it.key, it.clustering)], it)
	})
	return iv, sums, err
}

// cutByKey cuts behind every so many partitions.
func (p *pair) cutByKey(ctx context.Context, iv merkle.Interval, each uint64) (merkle.Interval, []merkle.Sum, error) {
	sums := make([]merkle.Sum, 1, merkle.Fanout)
	last, whole := merkle.Bound{Kind: merkle.BehindPartition}, iv
	_, err := p.scan.sum(ctx, &whole, anyChunk, func(it *item) {
		if it.first {
			if sums[len(sums)-1].Partitions >= each && len(sums) < merkle.Fanout {
				iv.Cuts, sums, last.Key = append(iv.Cuts, last), append(sums, merkle.Sum{}), nil
			}
			last.Token, last.Key = it.token, append(last.Key[:0], it.key...)
		}
		add(&sums[len(sums)-1], it)
	})
	return iv, sums, err
}

// cutByPlace cuts behind every so many items. A cut behind a header waits for what comes next: there is no place between it and its first row.
func (p *pair) cutByPlace(ctx context.Context, iv merkle.Interval, each uint64) (merkle.Interval, []merkle.Sum, error) {
	sums := make([]merkle.Sum, 1, merkle.Fanout)
	var last item
	var key, clustering []byte
	whole := iv
	fits := func(_ vnodes.Token, _ []byte, rows int, _, _ []byte) bool { return uint64(rows) <= each }
	_, err := p.scan.sum(ctx, &whole, fits, func(it *item) {
		here := len(sums) - 1
		if sums[here].Items >= each && len(sums) < merkle.Fanout {
			b := merkle.Bound{Kind: merkle.BehindRow, Token: last.token, Key: slices.Clone(key), Clustering: append([]byte{}, clustering...)}
			if last.header() {
				b.Kind, b.Clustering = merkle.BehindPartition, nil
			}
			if !last.header() || it.first {
				iv.Cuts = append(iv.Cuts, b)
				sums = append(sums, merkle.Sum{})
				here++
			}
		}
		add(&sums[here], it)
		last = *it
		key, clustering = append(key[:0], it.key...), append(clustering[:0], it.clustering...)
	})
	return iv, sums, err
}

package stream

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// settle waits until the newest leaf was found to differ a moment ago, then moves what still differs.
func (p *pair) settle(ctx context.Context) error {
	if len(p.leaves) == 0 {
		return nil
	}
	if wait := p.s.Settle - time.Since(p.latest); wait > 0 {
		if err := sleep(ctx, wait); err != nil {
			return err
		}
	}
	leaves := p.leaves
	p.leaves = nil
	slices.SortFunc(leaves, func(a, b leaf) int { return a.iv.Lower.Compare(&b.iv.Lower) })
	var small, absent, listed []merkle.Interval
	items := uint64(0) // in listed
	for i := range leaves {
		l := &leaves[i]
		var err error
		switch {
		case !l.large():
			small = append(small, l.iv)
		case l.own == 0 && p.s.Report == nil:
			absent = append(absent, l.iv)
		case l.theirs > maxListed:
			err = p.windows(ctx, &l.iv, false)
		default:
			listed = append(listed, l.iv)
			if items += l.theirs + min(l.own, maxListed); items >= batchItems {
				err = p.listAndMove(ctx, listed)
				listed, items = nil, 0
			}
		}
		if err != nil {
			return err
		}
	}
	if err := p.listAndMove(ctx, listed); err != nil {
		return err
	}
	if err := p.fetchAll(ctx, absent); err != nil {
		return err
	}
	if p.s.Report != nil {
		return p.verify(ctx, small)
	}
	if err := p.exchange(ctx, small, false); err != nil {
		return err
	}
	if p.s.Offer != nil {
		return nil
	}
	if err := p.exchangeHeadsAgain(ctx, leaves); err != nil {
		return err
	}
	return p.exchangeOvertaken(ctx, leaves)
}

// exchangeOvertaken repeats the exchange for the settled leaves of whole partitions whose headers differ by now. A deletion
// that arrived between two pages of a scan has hidden rows, and was not seen itself. A side that held nothing needs neither.
func (p *pair) exchangeOvertaken(ctx context.Context, leaves []leaf) error {
	var whole, overtaken []merkle.Interval
	for _, l := range leaves {
		if l.heads == nil && l.own > 0 && l.theirs > 0 {
			whole = append(whole, l.iv)
		}
	}
	lists, err := p.remote.lists(ctx, whole, true)
	if err != nil {
		return err
	}
	for i := range whole {
		d, err := p.diff(ctx, &whole[i], lists[i], true)
		if err != nil {
			return err
		}
		if len(d.missing)+len(d.extra) > 0 {
			overtaken = append(overtaken, whole[i])
		}
	}
	return p.exchange(ctx, overtaken, false)
}

// listAndMove is windows for intervals whose hashes can be listed together.
func (p *pair) listAndMove(ctx context.Context, ivs []merkle.Interval) error {
	lists, err := p.remote.lists(ctx, ivs, false)
	if err != nil {
		return err
	}
	if p.s.Report != nil {
		return p.report(ctx, ivs, lists, nil)
	}
	return p.move(ctx, ivs, lists, false, &distinct{})
}

// windows goes through a large interval, as much at a time as one answer lists.
func (p *pair) windows(ctx context.Context, iv *merkle.Interval, heads bool) error {
	rest := *iv
	for rest.Lower.Compare(&rest.Upper) < 0 {
		hashes, end, err := p.remote.wholeWindow(ctx, &rest, heads)
		if err != nil {
			return err
		}
		window := []merkle.Interval{{Lower: rest.Lower, Upper: end}}
		if p.s.Report != nil {
			err = p.report(ctx, window, [][]uint64{hashes}, nil)
		} else {
			err = p.move(ctx, window, [][]uint64{hashes}, heads, &distinct{})
		}
		if err != nil {
			return err
		}
		rest.Lower = end
	}
	return nil
}

// fetchAll brings everything of intervals in which this node holds nothing.
func (p *pair) fetchAll(ctx context.Context, ivs []merkle.Interval) error {
	if len(ivs) == 0 || p.s.Offer != nil {
		return nil
	}
	return p.remote.fetch(ctx, ivs, nil, false, func(mutations [][]byte) error {
		p.counted(mutations, nil)
		return p.s.apply(ctx, mutations)
	})
}

// exchange compares small intervals item by item and moves what differs, a partition's header together with its rows: they may be of one write.
//
// Where this node has a header that the peer lacks it pushes first, and the interval is listed anew: the header may delete rows that would be fetched.
func (p *pair) exchange(ctx context.Context, ivs []merkle.Interval, heads bool) error {
	if len(ivs) == 0 {
		return nil
	}
	lists, err := p.remote.lists(ctx, ivs, heads)
	if err != nil {
		return err
	}
	var first []merkle.Interval
	var at []int
	out, places := builder{table: p.s.Table}, &distinct{}
	for i := 0; i < len(ivs) && !heads; i++ {
		d, err := p.diff(ctx, &ivs[i], lists[i], false)
		if err == nil && len(d.missing) > 0 && slices.ContainsFunc(d.extra, merkle.IsHeader) {
			first, at = append(first, ivs[i]), append(at, i)
			err = p.push(ctx, &ivs[i], d, false, &out, places)
		}
		if err != nil {
			return err
		}
	}
	if len(first) > 0 {
		if err := p.send(ctx, out.take()); err != nil {
			return err
		}
		again, err := p.remote.lists(ctx, first, false)
		if err != nil {
			return err
		}
		for i, j := range at {
			lists[j] = again[i]
		}
	}
	return p.move(ctx, ivs, lists, heads, places)
}

// maxExtra bounds diff.extra. It is far above wholeItems, because verify requires all of a small leaf's hashes.
const maxExtra = 4096

// diff is how one interval differs. Of extra only the first maxExtra are kept.
type diff struct {
	theirs  map[uint64]bool // the peer's hashes; true: this node has the item too
	missing []uint64        // of theirs, not here
	extra   []uint64        // here, not of theirs
}

// diff holds this node's items of an interval against the peer's hashes.
func (p *pair) diff(ctx context.Context, iv *merkle.Interval, theirs []uint64, heads bool) (*diff, error) {
	d := &diff{theirs: make(map[uint64]bool, len(theirs))}
	for _, h := range theirs {
		d.theirs[h] = false
	}
	err := p.visit(ctx, iv, heads, func(it *item) {
		if _, there := d.theirs[it.hash]; there {
			d.theirs[it.hash] = true
		} else if len(d.extra) < maxExtra {
			d.extra = append(d.extra, it.hash)
		}
	})
	for h, here := range d.theirs {
		if !here {
			d.missing = append(d.missing, h)
		}
	}
	slices.Sort(d.missing) // a map's order would make runs of a simulation differ
	return d, err
}

func (p *pair) visit(ctx context.Context, iv *merkle.Interval, heads bool, f func(*item)) error {
	p.scan.heads = heads
	_, err := p.scan.scan(ctx, iv, func(it *item) bool {
		f(it)
		return true
	})
	p.scan.heads = false
	if err != nil {
		return &ownError{err}
	}
	return nil
}

// move fetches what this node lacks and writes it here, then pushes what the peer lacks of the merge.
func (p *pair) move(ctx context.Context, ivs []merkle.Interval, theirs [][]uint64, heads bool, places *distinct) error {
	var lack lacking
	var differ []int
	diffs := make([]*diff, len(ivs))
	for i := range ivs {
		d, err := p.diff(ctx, &ivs[i], theirs[i], heads)
		if err != nil {
			return err
		}
		diffs[i] = d
		if len(d.missing) > 0 {
			lack.add(ivs[i], d.missing)
		}
		if len(d.missing)+len(d.extra) > 0 {
			differ = append(differ, i)
		}
	}
	if err := p.fetch(ctx, lack, heads, places); err != nil {
		return err
	}
	out := builder{table: p.s.Table}
	for _, i := range differ {
		if err := p.push(ctx, &ivs[i], diffs[i], heads, &out, places); err != nil {
			return err
		}
	}
	return p.send(ctx, out.take())
}

// lacking is intervals and, for each, the hashes of the peer's items that this node lacks.
type lacking struct {
	ivs  []merkle.Interval
	want [][]uint64
}

func (l *lacking) add(iv merkle.Interval, want []uint64) {
	l.ivs, l.want = append(l.ivs, iv), append(l.want, want)
}

// fetchTries is how often items are asked for by their hashes, before everything of their intervals is.
const fetchTries = 3

// fetch brings what this node lacks and writes it here. An item that was written to since the peer listed it has another hash now, so its old one is
// not found: then the interval is listed anew, or this node would miss what the peer held.
func (p *pair) fetch(ctx context.Context, lack lacking, heads bool, places *distinct) error {
	for try := 0; len(lack.ivs) > 0 && p.s.Offer == nil; try++ {
		want, got := lack.want, map[uint64]bool{}
		if try == fetchTries {
			want = nil
		}
		err := p.remote.fetch(ctx, lack.ivs, want, heads, func(mutations [][]byte) error {
			p.counted(mutations, places)
			hashesOf(mutations, newHasher(p.s.Store, p.s.Table), got)
			return p.s.apply(ctx, mutations)
		})
		if err != nil || want == nil {
			return err
		}
		if lack, err = p.undelivered(ctx, lack, got, heads); err != nil {
			return err
		}
	}
	return nil
}

// undelivered lists the intervals anew of which some item asked for did not come.
func (p *pair) undelivered(ctx context.Context, lack lacking, got map[uint64]bool, heads bool) (left lacking, err error) {
	var again []merkle.Interval
	for i, want := range lack.want {
		if slices.ContainsFunc(want, func(h uint64) bool { return !got[h] }) {
			again = append(again, lack.ivs[i])
		}
	}
	if len(again) == 0 {
		return left, nil
	}
	lists, err := p.remote.lists(ctx, again, heads)
	if err != nil {
		return left, err
	}
	for i := range again {
		d, err := p.diff(ctx, &again[i], lists[i], heads)
		if err != nil {
			return left, err
		}
		if len(d.missing) > 0 {
			left.add(again[i], d.missing)
		}
	}
	return left, nil
}

// hashesOf adds the hashes of the items of mutations; remote.fetch has checked them. The parts of one item come one behind the other.
func hashesOf(mutations [][]byte, h hasher, to map[uint64]bool) {
	var header, last []byte // merged so far: of the partition, and of the last row
	var at row.Mutation     // the partition, and in Rows the last row
	end := func() {
		if len(header) > 0 {
			to[h.Header(header)] = true
		}
		if len(last) > 0 {
			to[h.Row(at.Rows[0].Clustering, last)] = true
		}
		header, last = nil, nil
	}
	for _, b := range mutations {
		m, _, err := row.DecodeMutation(b)
		if err != nil {
			continue
		}
		if m.Token != at.Token || !bytes.Equal(m.Key, at.Key) || at.Key == nil {
			end()
			h.Partition(m.Token, m.Key)
			at = row.Mutation{Token: m.Token, Key: m.Key}
		}
		header = merged(row.MergeHeaders, header, m.Header)
		for _, e := range m.Rows {
			if len(last) > 0 && !bytes.Equal(e.Clustering, at.Rows[0].Clustering) {
				to[h.Row(at.Rows[0].Clustering, last)] = true
				last = nil
			}
			last, at.Rows = merged(row.Merge, last, e.Fragment), append(at.Rows[:0], e)
		}
	}
	end()
}

// merged gives the merge of what was checked: one of two is not copied.
func merged(merge func([]byte, ...[]byte) ([]byte, error), a, b []byte) []byte {
	switch {
	case len(a) == 0:
		return b
	case len(b) == 0:
		return a
	}
	whole, err := merge(nil, a, b)
	if err != nil {
		return b
	}
	return whole
}

// push sends the peer the items of an interval that it did not list.
func (p *pair) push(ctx context.Context, iv *merkle.Interval, d *diff, heads bool, out *builder, places *distinct) error {
	var failed error
	p.scan.heads = heads
	_, err := p.scan.scan(ctx, iv, func(it *item) bool {
		if _, there := d.theirs[it.hash]; there {
			return true
		}
		if out.bytes >= replyBytes && !out.continuesSmall(it) {
			if failed = p.send(ctx, out.take()); failed != nil {
				return false
			}
		}
		out.add(it)
		p.pushed++
		p.differed(it.token, it.key, it.clustering, places)
		return true
	})
	p.scan.heads = false
	if err != nil {
		return &ownError{err}
	}
	return failed
}

// send pushes rows of this node, once they are durable here.
func (p *pair) send(ctx context.Context, mutations [][]byte) error {
	if len(mutations) == 0 {
		return nil
	}
	if err := p.scan.awaitDurable(ctx); err != nil {
		return &ownError{err}
	}
	return p.remote.push(ctx, mutations)
}

// counted counts what was fetched; remote.fetch has checked it.
func (p *pair) counted(mutations [][]byte, places *distinct) {
	_ = eachPlace(mutations, func(token vnodes.Token, key, clustering []byte) {
		p.fetched++
		p.differed(token, key, clustering, places)
		if clustering == nil {
			p.gotHeader(token, key)
		}
	})
}

package transaction

import (
	"bytes"
	"math"
	"slices"
	"sort"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file finds the buffered writes that a read by key or by range meets. index.go does so for a read by an index.

// ownRow is a row that the transaction has written.
type ownRow struct {
	partition  *partition
	clustering []byte
	writes     history // empty once they are rolled back
}

// fragment is a part of a write. Its timestamps are those of stampOf(number).
type fragment struct {
	number int64
	bytes  []byte
	sum    bool // it includes all earlier fragments of its history
}

// history is the writes of a row or of a partition's header, in their order.
type history []fragment

// merger is row.Merge or row.MergeHeaders.
type merger func(dst []byte, fragments ...[]byte) ([]byte, error)

// with appends a write. It stores the sum of all writes once those since the last sum take as much memory as that sum.
// So a read's work is bounded by the row's size, and many small writes of a large row don't each copy it.
func (h history) with(number int64, written []byte, merge merger) history {
	h = append(h, fragment{number, written, len(h) == 0})
	i, since := len(h)-1, 0
	for ; !h[i].sum; i-- {
		since += entryBytes + len(h[i].bytes)
	}
	if since >= len(h[i].bytes) {
		if sum, err := h.upTo(number, merge); err == nil { // otherwise reads report the error
			h[len(h)-1] = fragment{number, sum, true}
		}
	}
	return h
}

// upTo returns the merge of the writes up to a number, or nil. The caller must not change it.
func (h history) upTo(number int64, merge merger) ([]byte, error) {
	i := sort.Search(len(h), func(i int) bool { return h[i].number > number }) - 1
	if i < 0 {
		return nil, nil
	}
	if h[i].sum {
		return h[i].bytes, nil
	}
	var parts [][]byte
	for ; !h[i].sum; i-- {
		parts = append(parts, h[i].bytes)
	}
	return merge(nil, append(parts, h[i].bytes)...)
}

func (p *partition) row(clustering []byte) *ownRow { return p.rows.get(treeKey{key: clustering}) }

func (p *partition) isWritten() bool { return len(p.headers)+p.rows.len() > 0 }

// header returns a partition's writes up to a number, without rows.
func (p *partition) header(number int64) (m row.Mutation, err error) {
	m = row.Mutation{Storage: p.table.Storage, Token: p.token, Key: p.key}
	m.Header, err = p.headers.upTo(number, row.MergeHeaders)
	return m, err
}

// appendTo appends the row to a mutation, if it has writes up to a number.
func (r *ownRow) appendTo(m *row.Mutation, number int64) (cells row.View, err error) {
	if cells, err = r.writes.upTo(number, row.Merge); cells != nil {
		m.Rows = append(m.Rows, row.Entry{Clustering: r.clustering, Fragment: cells})
	}
	return cells, err
}

// eachRow visits the written rows in a window.
func (p *partition) eachRow(in window, reverse bool, yield func(*ownRow) bool) {
	for i, more := 0, true; i < len(in) && more; i++ {
		s := in[i]
		from := &treeKey{key: s.Start}
		if reverse {
			if s = in[len(in)-1-i]; s.End == nil {
				from = nil
			} else {
				from.key = s.End
			}
		}
		p.rows.walk(from, reverse, func(r *ownRow) bool {
			if s.End != nil && bytes.Compare(r.clustering, s.End) >= 0 {
				return reverse // which begins at End
			}
			if bytes.Compare(r.clustering, s.Start) < 0 {
				return false
			}
			more = yield(r)
			return more
		})
	}
}

// merged returns a partition's writes up to a number, for the rows in a window, in ascending order.
func (p *partition) merged(number int64, in window) (row.Mutation, error) {
	c := collector{number: number, wanted: math.MaxInt}
	return c.rowsOf(p, in)
}

// collector gathers the writes for one page.
type collector struct {
	number  int64 // of the last write that counts
	reverse bool
	now     int64
	wanted  int           // how many more live rows; math.MaxInt: all
	stop    *row.Position // where it has had enough of them
}

// rowsOf returns the writes in a window of a partition, in ascending order.
func (c *collector) rowsOf(p *partition, in window) (row.Mutation, error) {
	m, err := p.header(c.number)
	if err != nil {
		return m, err
	}
	header, err := row.DecodeHeader(m.Header)
	if err != nil {
		return m, err
	}
	p.eachRow(in, c.reverse, func(r *ownRow) bool {
		if c.wanted == 0 {
			c.stop = &row.Position{Token: p.token, Key: p.key, Clustering: m.Rows[len(m.Rows)-1].Clustering}
			return false
		}
		var cells row.View
		cells, err = r.appendTo(&m, c.number)
		if c.wanted < math.MaxInt && cells != nil {
			if cells = shadowed(cells, header.Covering(r.clustering)); len(cells) > 0 && cells.LiveAt(c.now) {
				c.wanted--
			}
		}
		return err == nil
	})
	if c.reverse {
		slices.Reverse(m.Rows)
	}
	return m, err
}

// shadowed is row.Shadow without a needless copy.
func shadowed(cells row.View, deletion int64) row.View {
	if len(cells) == 0 || !cells.CoveredBy(deletion) {
		return cells
	}
	return row.Shadow(nil, cells, deletion)
}

// own returns the writes up to a number that a read meets before the stop of its stored page, in the order of their
// partitions. If it ends earlier, at the read's RowLimit, it also returns where.
func (b *Buffer) own(spec *storeapi.ReadSpec, stop *row.Position, number int64) (list []row.Mutation, _ *row.Position, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := b.tables[spec.Storage]
	if t == nil || t.writes == 0 {
		return nil, nil, nil
	}
	c := collector{number: number, reverse: spec.Reverse, now: spec.Now, wanted: math.MaxInt}
	if spec.RowLimit > 0 && spec.Now != 0 && spec.Match == nil {
		c.wanted = spec.RowLimit
	}
	t.eachPartition(spec, stop, func(p *partition) bool {
		if c.wanted == 0 {
			last := &list[len(list)-1]
			c.stop = &row.Position{Token: last.Token, Key: last.Key, Done: true}
			return false
		}
		var m row.Mutation
		if m, err = c.rowsOf(p, p.windowOf(spec, stop)); m.Header != nil || m.Rows != nil {
			list = append(list, m)
		}
		return err == nil && c.stop == nil
	})
	return list, c.stop, err
}

// windowOf returns what a page covers of a partition that it reaches.
func (p *partition) windowOf(spec *storeapi.ReadSpec, stop *row.Position) window {
	if stop != nil && !bytes.Equal(stop.Key, p.key) {
		stop = nil
	}
	return windowOf(spec, p.key, stop)
}

// isPast reports whether all of a partition comes after a position, which may be nil.
func (p *partition) isPast(spec *storeapi.ReadSpec, stop *row.Position) bool {
	if stop == nil || p.token == stop.Token && len(stop.Key) == 0 {
		return false
	}
	return direction(spec.Descending())*p.compare(treeKey{stop.Token, stop.Key}) > 0
}

// eachPartition visits the written partitions that a page reaches, in its order.
func (t *table) eachPartition(spec *storeapi.ReadSpec, stop *row.Position, yield func(*partition) bool) {
	visit := func(p *partition) bool { return !p.isWritten() || !spec.Reaches(p.token, p.key) || yield(p) }
	if spec.Key != nil {
		if p := t.partitions.get(treeKey{spec.Token, spec.Key}); p != nil {
			visit(p)
		}
		return
	}
	descending := spec.Descending()
	from, to := boundsOf(spec)
	if descending {
		from, to = to, from
	}
	if at := spec.After; at != nil {
		if resumed := (treeKey{at.Token, at.Key}); from == nil || direction(descending)*resumed.compare(*from) > 0 {
			from = &resumed
		}
	}
	t.partitions.walk(from, descending, func(p *partition) bool {
		return (to == nil || direction(descending)*p.compare(*to) <= 0) && !p.isPast(spec, stop) && visit(p)
	})
}

// boundsOf returns two places that have all partitions of a range between them. high may be nil.
func boundsOf(spec *storeapi.ReadSpec) (low, high *treeKey) {
	low = &treeKey{token: spec.Range.Start}
	if spec.Range.End != vnodes.MaxToken {
		high = &treeKey{token: spec.Range.End + 1}
	}
	if w := spec.Within; w != nil && w.Low != nil && w.Low.Token >= spec.Range.Start {
		low = &treeKey{w.Low.Token, w.Low.Key}
	}
	if w := spec.Within; w != nil && w.High != nil && w.High.Token <= spec.Range.End {
		high = &treeKey{w.High.Token, w.High.Key}
	}
	return low, high
}

package exec

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file scans an ordered table in key order (vnodes/ORDERED.md). A position names a key and its token, neither of
// which depends on spans. So a page state stays valid while spans split, merge and move.

// keyRanges walks the ranges of partition keys that a statement asks for.
func (w *walk) keyRanges(spec *storeapi.ReadSpec) error {
	ranges, err := w.sel.Where.KeySlices(&w.r.env)
	if err != nil {
		return err
	}
	if w.sel.Descending {
		slices.Reverse(ranges)
	}
	table, resume := w.sel.Table.Ordered, w.after.Clone()
	if resume != nil && len(resume.Key) == 0 && table.Shards > 1 {
		return badState("it belongs to a statement that reads the table in another order")
	}
	for _, keys := range ranges {
		if !aim(spec, table, 0, keys, w.sel.Descending, resume) {
			continue
		}
		w.after = spec.After
		if table.Shards > 1 {
			w.after = resume
			w.shards = newShardMerge(w, *spec, keys, resume)
		}
		if stopped, err := w.read(spec); err != nil || stopped {
			return err
		}
	}
	return w.end(nil)
}

// aim makes spec read a range of keys in one shard, from behind a position on. It reports false if the position has
// passed the range.
func aim(spec *storeapi.ReadSpec, table *schema.Ordered, shard int, keys storeapi.Slice, descending bool, resume *row.Position) bool {
	within := &storeapi.Within{Descending: descending}
	first, last := table.TokenIn(shard, keys.Start), table.TokenIn(shard, []byte{0xFF})
	if len(keys.Start) > 0 {
		within.Low = &storeapi.Bound{Token: first, Key: keys.Start}
	}
	if keys.End != nil {
		last = table.TokenIn(shard, keys.End)
		within.High = &storeapi.Bound{Token: last, Key: keys.End}
	}
	spec.Range, spec.Within, spec.After = vnodes.Range{Start: first - 1, End: last}, within, nil
	if resume == nil {
		return true
	}
	at := *resume
	var below, above bool
	switch {
	case len(at.Key) > 0:
		at.Token = table.TokenIn(shard, at.Key)
		below, above = bytes.Compare(at.Key, keys.Start) < 0, keys.End != nil && bytes.Compare(at.Key, keys.End) >= 0
	case descending: // all partitions of the token were read
		below, above = at.Token <= first, at.Token > last
	default:
		below, above = at.Token < first, at.Token >= last
	}
	if !below && !above {
		spec.After = &at
		return true
	}
	return above == descending
}

// endsSpan reports whether a position is the key at which a span ends. The spans of the plan's table may be older.
func (w *walk) endsSpan(at *row.Position) bool {
	t, ok := w.r.x.Catalog().TableByStorage(w.sel.Table.Storage)
	if !ok || t.Ordered == nil || !at.Done {
		return false
	}
	return t.Ordered.Spans[t.Ordered.Spans.Find(at.Token, at.Key)].Key == string(at.Key)
}

var (
	// maxShardReads bounds the shards that one statement reads at the same time.
	maxShardReads = sizes.Vary("exec.maxShardReads", 32, 1)
	// mergedBytes is divided among the pages of all shards.
	mergedBytes = sizes.Vary("exec.mergedBytes", 2*wholeRead, 512)
	// leastShardBytes is the smallest limit of a shard's page.
	leastShardBytes = mergedBytes / 128
)

// shardMerge reads a range of keys in all shards of a table, and merges their pages into pages in key order.
type shardMerge struct {
	w      *walk
	shards []*shard
}

// shard is the current page of one shard. Its head is the partition at which the reader stands or, behind the last one,
// the page's stop.
type shard struct {
	spec   storeapi.ReadSpec
	reader row.PageReader
	event  row.Event
	stale  bool // the next page has to be read before the head is known
	reads  int
}

func newShardMerge(w *walk, spec storeapi.ReadSpec, keys storeapi.Slice, resume *row.Position) *shardMerge {
	m, table := &shardMerge{w: w}, w.sel.Table.Ordered
	spec.Count, spec.Local.Columns = false, nil // only whole rows are copied
	spec.ByteLimit = max(mergedBytes/table.Shards, leastShardBytes)
	for i := range table.Shards {
		s := &shard{spec: spec, stale: true}
		aim(&s.spec, table, i, keys, w.sel.Descending, resume)
		m.shards = append(m.shards, s)
	}
	return m
}

// page returns the next page. It ends at the first stop that it meets, because that shard's next key is unknown.
func (m *shardMerge) page(limits *storeapi.ReadSpec) ([]byte, error) {
	if err := m.refill(limits); err != nil {
		return nil, err
	}
	var out row.PageWriter
	out.Reset(nil)
	slices.SortFunc(m.shards, m.compare)
	for len(m.shards) > 0 {
		s := m.shards[0]
		if s.event == row.PageEnd {
			s.stale = true
			return out.Finish(s.reader.Stop()), nil
		}
		if err := s.copyPartition(&out); err != nil {
			return nil, err
		}
		rest := m.shards[1:]
		if s.event == row.PageEnd && s.reader.Stop() == nil {
			m.shards = rest
			continue
		}
		if s.event == row.PageEnd && len(s.reader.Stop().Key) == 0 { // its span has ended
			s.stale = true
			return out.Finish(&row.Position{Token: s.reader.Token, Key: s.reader.Key, Done: true}), nil
		}
		i, _ := slices.BinarySearchFunc(rest, s, m.compare)
		copy(m.shards, rest[:i])
		m.shards[i] = s
	}
	return out.Finish(nil), nil
}

func (m *shardMerge) compare(a, b *shard) int {
	order := bytes.Compare(a.head(), b.head())
	if m.w.sel.Descending {
		order = -order
	}
	return cmp.Or(order, cmp.Compare(a.passedHead(), b.passedHead()))
}

// passedHead is 1 if the shard has nothing more of its head. A span may end at a key that another shard has.
func (s *shard) passedHead() int {
	if s.event == row.PageEnd && s.reader.Stop().Done {
		return 1
	}
	return 0
}

func (s *shard) head() []byte {
	if s.event == row.PageEnd {
		return s.reader.Stop().Key
	}
	return s.reader.Key
}

func (s *shard) copyPartition(out *row.PageWriter) (err error) {
	out.Partition(s.reader.Token, s.reader.Key, s.reader.HeaderBytes)
	for {
		if s.event, err = s.reader.Next(); err != nil || s.event != row.PageRow {
			return err
		}
		out.Row(s.reader.Clustering, s.reader.Row)
	}
}

// refill reads pages until every shard has a head, and drops the shards that have ended.
func (m *shardMerge) refill(limits *storeapi.ReadSpec) error {
	for {
		m.shards = slices.DeleteFunc(m.shards, func(s *shard) bool { return !s.stale && s.event == row.PageEnd && s.reader.Stop() == nil })
		var asked []*shard
		var answers []*waiter
		for _, s := range m.shards {
			if s.stale && len(asked) < maxShardReads {
				asked, answers = append(asked, s), append(answers, m.begin(s, limits))
			}
		}
		if len(asked) == 0 {
			return nil
		}
		failed := m.w.r.ctx.Err()
		for i, s := range asked {
			page, err := answers[i].wait()
			failed = cmp.Or(failed, err, s.take(page))
		}
		if failed != nil {
			return failed
		}
	}
}

// begin requests a shard's next page: twice its share of the rows that are wanted, and twice as many each time.
func (m *shardMerge) begin(s *shard, limits *storeapi.ReadSpec) *waiter {
	if s.reads > 0 {
		s.spec.After = s.reader.Stop()
	}
	share := 2*limits.RowLimit/m.w.sel.Table.Ordered.Shards + 2
	s.spec.RowLimit, s.spec.PartitionRows = min(limits.RowLimit, share<<min(s.reads, 16)), limits.PartitionRows
	s.reads++
	r := m.w.r
	request := coordinator.ReadRequest{Level: r.params.Level, Table: m.w.sel.Table, Spec: s.spec, Trace: r.trace}
	request.LiveOnly = m.w.liveOnly()
	return r.x.beginRead(r.ctx, &request)
}

// take begins a page. An empty one that only ends a span says nothing about the next key.
func (s *shard) take(page []byte) (err error) {
	s.reader.Reset(page)
	s.event, err = s.reader.Next()
	s.stale = s.event == row.PageEnd && s.reader.Stop() != nil && len(s.reader.Stop().Key) == 0
	return err
}

package changes

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sort"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A history keeps tombstones longer than its table. A write with an old timestamp can therefore be visible in the table,
// and lie below a tombstone of the history. The publisher looks for such writes, and lists the tombstones that the table
// no longer has in the cell schema.LogPurged of a header's version. Its value is two row.Mutations without a key:
//
//	| the purged tombstones | older ones that the table has in those rows, which a merge with the purged ones has lost |
//
// Invariants:
//  1. A partition's versions from such a list on are merged in the order of the log, which only a Walk does.
//  2. They stay out of the copy for as long as the copy has a listed tombstone, because it would hide the write for good.

// rowSet is some rows of one partition. A deletion of a range or of the partition is a tombstone in each of them.
type rowSet struct {
	statics row.View
	rows    map[string]row.View // by clustering key
}

// get returns a row, or the static row if clustering is nil.
func (s *rowSet) get(clustering []byte) row.View {
	if clustering == nil {
		return s.statics
	}
	return s.rows[string(clustering)]
}

func (s *rowSet) isEmpty() bool { return len(s.statics)+len(s.rows) == 0 }

func (s *rowSet) set(clustering []byte, v row.View) {
	switch {
	case clustering == nil:
		s.statics = v
	case s.rows == nil:
		s.rows = map[string]row.View{string(clustering): v}
	default:
		s.rows[string(clustering)] = v
	}
}

// keys returns the clustering keys in ascending order. They begin with nil, for the static row.
func (s *rowSet) keys() [][]byte {
	keys := [][]byte{nil}
	for _, key := range slices.Sorted(maps.Keys(s.rows)) {
		keys = append(keys, append([]byte{}, key...))
	}
	return keys
}

// add merges a mutation.
func (s *rowSet) add(m *row.Mutation) error {
	header, err := row.DecodeHeader(m.Header)
	if err == nil {
		s.statics, err = row.Merge(nil, s.statics, header.Static, tombstone(header.Deletion))
	}
	for i := 0; i < len(m.Rows) && err == nil; i++ {
		var merged row.View
		key := append([]byte{}, m.Rows[i].Clustering...)
		merged, err = row.Merge(nil, s.get(key), m.Rows[i].Fragment, tombstone(header.Covering(key)))
		s.set(key, merged)
	}
	return err
}

// mutation returns the rows in ascending order, with a header of the static row's cells and tombstone.
func (s *rowSet) mutation() row.Mutation {
	header := row.Header{Deletion: s.statics.Deletion(), Static: withoutRowTombstone(s.statics)}
	m := row.Mutation{Header: header.Append(nil)}
	for _, key := range s.keys()[1:] {
		m.Rows = append(m.Rows, row.Entry{Clustering: key, Fragment: s.get(key)})
	}
	return m
}

func withoutRowTombstone(v row.View) row.View { return row.Shadow(nil, v, v.Deletion()) }

// purgeList is the value of a cell schema.LogPurged. Its headers concern only the static row.
type purgeList struct{ gone, kept rowSet }

func (l *purgeList) encode() []byte {
	gone, kept := l.gone.mutation(), l.kept.mutation()
	return kept.Append(gone.Append(nil))
}

func decodePurgeList(b []byte) (l purgeList, err error) {
	for _, s := range []*rowSet{&l.gone, &l.kept} {
		var m row.Mutation
		if m, b, err = row.DecodeMutation(b); err == nil {
			err = s.add(&row.Mutation{Header: m.Header})
		}
		if err != nil {
			return l, err
		}
		for _, e := range m.Rows {
			s.set(append([]byte{}, e.Clustering...), e.Fragment)
		}
	}
	return l, nil
}

func (l *purgeList) of(clustering []byte) Purged {
	return Purged{gone: l.gone.get(clustering), kept: l.kept.get(clustering)}
}

// Purged says which tombstones and expired cells of a row the table had purged. The zero Purged has none.
type Purged struct{ gone, kept row.View }

// Apply returns a row without them.
func (p Purged) Apply(v row.View) (row.View, error) {
	if len(p.gone) == 0 {
		return v, nil
	}
	return row.Merge(nil, p.remove(v), p.kept)
}

// maxRowSlices bounds the rows that a read names. For more, it reads everything between the first and the last.
var maxRowSlices = sizes.Vary("changes.maxRowSlices", 256, 2)

// readOfRows returns a read of a partition that has some of its rows, and its static row.
func readOfRows(partition *row.Mutation, keys [][]byte) *storeapi.ReadSpec {
	list := make([]storeapi.Slice, len(keys))
	for i, key := range keys {
		list[i] = sliceOfRow(key)
	}
	if list = JoinSlices(list); len(list) > maxRowSlices { // the first may be that of the static row
		list = []storeapi.Slice{list[0], {Start: list[1].Start, End: list[len(list)-1].End}}
	}
	return &storeapi.ReadSpec{Token: partition.Token, Key: partition.Key, Slices: list}
}

// samePlace returns the cell that a row has in the place of another.
func samePlace(x *row.Index, c *row.Cell) (found row.Cell, ok bool) {
	from, to := x.Span(c.Column)
	if from < to && x.At(from).Kind == row.ComplexTombstone {
		if c.Kind == row.ComplexTombstone {
			return x.At(from), true
		}
		from++
	}
	i := from + sort.Search(to-from, func(i int) bool { return bytes.Compare(x.At(from+i).Path, c.Path) >= 0 })
	if i == to || c.Kind == row.ComplexTombstone {
		return found, false
	}
	found = x.At(i)
	return found, bytes.Equal(found.Path, c.Path)
}

func (p Purged) remove(v row.View) row.View {
	var b row.Builder
	x, gone := v.Index(), p.gone.Index()
	if x.Deletion() > gone.Deletion() {
		b.Delete(x.Deletion())
	}
	for i := range x.Len() {
		c := x.At(i)
		if listed, ok := samePlace(&gone, &c); !ok || listed.Timestamp != c.Timestamp {
			b.Add(c)
		}
	}
	return b.Append(nil)
}

// isDead reports whether a cell is a tombstone or has expired, at or below a horizon.
func isDead(c *row.Cell, horizon int64) bool {
	written := *c
	written.Kind = c.WrittenKind() // a freed cell may have expired after the horizon
	return c.Timestamp <= horizon && !written.LiveAt(horizon/1e6)
}

func asTombstone(c row.Cell) row.Cell {
	if c.WrittenKind() == row.Live {
		c.Kind, c.Freed = row.Tombstone, false
	}
	return c
}

// deadPart returns a row's tombstones up to a horizon, and tombstones for the cells that have expired by then.
func deadPart(v row.View, horizon int64) row.View {
	var b row.Builder
	x := v.Index()
	if x.Deletion() <= horizon {
		b.Delete(x.Deletion())
	}
	for i := range x.Len() {
		if c := x.At(i); isDead(&c, horizon) {
			b.Add(asTombstone(c))
		}
	}
	return b.Append(nil)
}

// purgedOver returns the tombstones and expired cells up to a horizon that hide written cells in a row's history,
// although the table shows those cells or newer ones, and no longer has them.
func purgedOver(written, history, table row.View, horizon int64) row.View {
	var b row.Builder
	w, h, t := written.Index(), history.Index(), table.Index()
	dead := func(c *row.Cell) bool { return isDead(c, horizon) }
	for i := range w.Len() {
		c := w.At(i)
		if shown, ok := samePlace(&t, &c); dead(&c) || !ok || shown.Timestamp < c.Timestamp || dead(&shown) {
			continue
		}
		if deleted := h.Deletion(); c.Timestamp <= deleted && deleted <= horizon && t.Deletion() < deleted {
			b.Delete(deleted)
		}
		for _, place := range []row.Cell{c, {Column: c.Column, Kind: row.ComplexTombstone}} {
			hiding, ok := samePlace(&h, &place)
			if !ok || hiding.Timestamp < c.Timestamp || !dead(&hiding) {
				continue
			}
			if kept, ok := samePlace(&t, &place); !ok || kept.Timestamp < hiding.Timestamp || !dead(&kept) {
				b.Add(asTombstone(hiding))
			}
		}
	}
	return b.Append(nil)
}

// mergeStep returns a row after its part of a step.
func mergeStep(v row.View, purged Purged, written row.View) (row.View, error) {
	v, err := purged.Apply(v)
	if err != nil {
		return nil, err
	}
	return row.Merge(nil, v, written)
}

// replayUpTo merges a row's steps up to a position. needed is the time of the first step whose list of purged tombstones
// has changed the row, or row.Never.
func (r *RowHistory) replayUpTo(ctx context.Context, last Position) (state row.View, needed int64, err error) {
	needed = row.Never
	err = r.Steps(ctx, func(step *Step) (err error) {
		if step.after(last) {
			return nil
		}
		purged, written := step.Part(r.Clustering == nil)
		if len(purged.gone) > 0 && !bytes.Equal(purged.remove(state), state) {
			needed = min(needed, step.Time)
		}
		state, err = mergeStep(state, purged, written)
		return err
	})
	return state, needed, err
}

// backfill is the changes of one partition, in a page of the log, that were admitted below the table's purge horizon.
type backfill struct {
	first     Position
	mutations []row.Mutation
	list      row.Mutation // writes its purgeList; empty: it needs none
}

// backfills has a backfill for each partition, in the order of the log.
type backfills struct {
	list  []*backfill
	byKey map[string]*backfill
}

func (all *backfills) add(at Position, m row.Mutation) {
	b := all.byKey[string(m.Key)]
	if b == nil {
		if b = (&backfill{first: at}); all.byKey == nil {
			all.byKey = map[string]*backfill{}
		}
		all.list, all.byKey[string(m.Key)] = append(all.list, b), b
	}
	b.mutations = append(b.mutations, m)
}

// recordPurges adds the lists of purged tombstones to a table's history. REQUIRES: the changes have their versions.
func (all *backfills) recordPurges(ctx context.Context, s *Service, t *schema.Table) error {
	if len(all.list) == 0 || len(t.Log.History) == 0 {
		return nil
	}
	h := t.Log.History[len(t.Log.History)-1]
	err := inParallel(all.list, func(b *backfill) error {
		purged, err := b.findPurged(ctx, s, t, h)
		if err != nil || purged.gone.isEmpty() {
			return err
		}
		list := purged.encode()
		if len(list) > limits.LoggedMutation {
			s.Logger.Warn("the history hides a write with an old timestamp, which lies below too many purged tombstones",
				"keyspace", t.Keyspace, "table", t.Name, "change", NameOf(b.first.ID))
			return nil
		}
		version := row.Entry{Clustering: rowKey(kindHeader, b.first), Fragment: blobCell(schema.LogPurged, list, b.first.Time)}
		b.list = row.Mutation{Storage: h.Changes, Token: b.mutations[0].Token, Key: b.mutations[0].Key, Rows: []row.Entry{version}}
		return nil
	})
	if err != nil {
		return err
	}
	writes := make([]row.Mutation, len(all.list))
	for i, b := range all.list {
		writes[i] = b.list
	}
	return s.write(ctx, writes)
}

// inParallel calls f with each element of a list, maxReads at a time.
func inParallel[T any](list []T, f func(T) error) error {
	var calls errgroup.Group
	calls.SetLimit(maxReads)
	for _, element := range list {
		calls.Go(func() (err error) {
			defer budget.Recover(&err, "reading a table's history")
			return f(element)
		})
	}
	return calls.Wait()
}

// findPurged compares the history before the backfill with the table. It reads the table only if the history hides a write.
func (b *backfill) findPurged(ctx context.Context, s *Service, t *schema.Table, h schema.History) (purged purgeList, err error) {
	var written, hiding rowSet
	for i := range b.mutations {
		if err := written.add(&b.mutations[i]); err != nil {
			return purged, err
		}
	}
	walk, err := s.walkOf(t, h)
	if err != nil {
		return purged, err
	}
	horizons := s.Cluster.View().Horizons.At(t.Storage, b.mutations[0].Token)
	horizon, partition := max(horizons.Fence, horizons.Agreed), &b.mutations[0]
	err = walk.rows(ctx, readOfRows(partition, written.keys()), func(r *RowHistory) (bool, error) {
		before, _, err := r.replayUpTo(ctx, b.first.previous())
		if cells := written.get(r.Clustering); len(purgedOver(cells, before, cells, horizon)) > 0 {
			hiding.set(r.Clustering, before)
		}
		return true, err
	})
	if err != nil || hiding.isEmpty() {
		return purged, err
	}
	stored, err := s.readStored(ctx, t, *readOfRows(partition, hiding.keys()))
	for _, key := range hiding.keys() {
		if gone := purgedOver(written.get(key), hiding.get(key), stored.get(key), horizon); len(gone) > 0 {
			purged.gone.set(key, gone)
			purged.kept.set(key, deadPart(stored.get(key), horizon))
		}
	}
	return purged, err
}

// readStored reads rows of a table. It asks all replicas if it can, because a tombstone that only one of them has not
// swept will hide the write after the next repair.
func (s *Service) readStored(ctx context.Context, t *schema.Table, spec storeapi.ReadSpec) (stored rowSet, _ error) {
	spec.Storage, spec.Now, spec.ByteLimit = t.Storage, s.Clock.Seconds(), pageBytes
	for level := consistency.All; ; {
		page, err := readPage(ctx, s.Coordinator, coordinator.ReadRequest{Level: level, Table: t, Spec: spec})
		if err != nil && level == consistency.All {
			level = consistency.Quorum
			continue
		}
		if err != nil {
			return stored, err
		}
		partitions, stop, err := row.PageMutations(t.Storage, page)
		if err == nil && len(partitions) > 0 {
			err = stored.add(&partitions[0])
		}
		if spec.After = stop; err != nil || stop == nil {
			return stored, err
		}
	}
}

// mergeVersion adds a version to its partition, and notes the rows for which that is not enough.
func (p *pastRead) mergeVersion(v *version, partition *row.Mutation) error {
	if v.purged != nil {
		purged, err := decodePurgeList(v.purged)
		if err != nil {
			return err
		}
		if p.reordered == nil {
			p.reordered = map[string][][]byte{}
		}
		p.reordered[string(partition.Key)] = append(p.reordered[string(partition.Key)], purged.gone.keys()...)
	}
	return v.mergeInto(partition)
}

// replayInOrder replaces the rows of a page that have lost tombstones. Their partitions' headers lose their deletions,
// which the other rows of the page have had applied.
func (p *pastRead) replayInOrder(ctx context.Context, page []byte) ([]byte, error) {
	partitions, stop, err := row.PageMutations(p.delayed.Storage, page)
	if err != nil {
		return nil, err
	}
	var affected []*row.Mutation
	for i := range partitions {
		if p.reordered[string(partitions[i].Key)] != nil {
			affected = append(affected, &partitions[i])
		}
	}
	if err := inParallel(affected, func(m *row.Mutation) error { return p.replayPartition(ctx, m, stop) }); err != nil {
		return nil, err
	}
	var w row.PageWriter
	w.Reset(nil)
	for _, m := range partitions {
		w.Partition(m.Token, m.Key, m.Header)
		for _, e := range m.Rows {
			w.Row(e.Clustering, e.Fragment)
		}
	}
	return w.Finish(stop), nil
}

func (p *pastRead) replayPartition(ctx context.Context, m *row.Mutation, stop *row.Position) error {
	var rows rowSet
	walk, err := p.s.walkOf(p.table, p.history)
	if err == nil {
		err = rows.add(m)
	}
	if err != nil {
		return err
	}
	walk.from, walk.trace = p.at, p.trace
	outside := func(key []byte) bool { return key != nil && !p.inPage(m.Key, key, stop) }
	err = walk.rows(ctx, readOfRows(m, slices.DeleteFunc(p.reordered[string(m.Key)], outside)), func(r *RowHistory) (bool, error) {
		if outside(r.Clustering) {
			return true, nil
		}
		state, _, err := r.replayUpTo(ctx, EndOf(p.at))
		rows.set(r.Clustering, state)
		return true, err
	})
	rows.statics = withoutRowTombstone(rows.statics)
	replayed := rows.mutation()
	if m.Header, m.Rows = replayed.Header, replayed.Rows; p.spec.Reverse {
		slices.Reverse(m.Rows)
	}
	return err
}

// inPage reports whether the read selects a row, and whether that lies between its start and the stop of its page.
func (p *pastRead) inPage(key, clustering []byte, stop *row.Position) bool {
	within := func(at *row.Position) bool { return at != nil && bytes.Equal(at.Key, key) }
	follows := func(at *row.Position) bool {
		order := bytes.Compare(clustering, at.Clustering)
		if at.Done || at.Clustering == nil {
			return !at.Done
		}
		return order == 0 && at.Inclusive || order != 0 && (order > 0) != p.spec.Reverse
	}
	if within(p.spec.After) && !follows(p.spec.After) || within(stop) && follows(stop) {
		return false
	}
	return inSlices(p.spec.Slices, clustering)
}

// agingLimit decides which versions of a scan move into the copy. A partition's header comes before its rows, so its
// lists of purged tombstones are seen in time.
type agingLimit struct {
	s       *Service
	table   *schema.Table
	history schema.History
	cutoff  int64

	key  []byte // of the last partition with a list of purged tombstones
	held int64  // its versions from this time on have to stay
}

func (l *agingLimit) admits(ctx context.Context, partition *row.Mutation, v *version) (_ bool, err error) {
	if v.Time > l.cutoff {
		return false, nil
	}
	if v.purged != nil && !bytes.Equal(l.key, partition.Key) {
		l.key = slices.Clone(partition.Key)
		l.held, err = l.firstNeeded(ctx, partition)
		// Reads hide the tombstones that the copy has not swept yet. The old timestamps would reopen it, and bring them back.
		if err == nil && l.held > v.Time && l.s.Cluster.View().Horizons.Of(l.history.Copy).Agreed != row.NoDeletion {
			if err = l.reopenCopy(ctx); err == nil {
				l.held, err = l.firstNeeded(ctx, partition)
			}
		}
	}
	return !bytes.Equal(l.key, partition.Key) || v.Time < l.held, err
}

// firstNeeded returns the time of a partition's first list whose tombstones the history still has, or row.Never.
func (l *agingLimit) firstNeeded(ctx context.Context, partition *row.Mutation) (first int64, _ error) {
	walk, err := l.s.walkOf(l.table, l.history)
	if err != nil {
		return 0, err
	}
	first = row.Never
	err = walk.rows(ctx, &storeapi.ReadSpec{Token: partition.Token, Key: partition.Key}, func(r *RowHistory) (bool, error) {
		_, needed, err := r.replayUpTo(ctx, EndOf(l.cutoff))
		first = min(first, needed)
		return true, err
	})
	return first, err
}

func (l *agingLimit) reopenCopy(ctx context.Context) error {
	done := make(chan error, 1)
	l.s.Reopen(l.history.Copy, row.AllTokens, func(err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

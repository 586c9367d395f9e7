package changes

import (
	"bytes"
	"context"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/google/btree"
	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// entryOverhead is about the memory of a remembered row or slice beside its bytes.
const entryOverhead = 64

var (
	// followerBytes bounds the rows that a Follower remembers. It forgets them all when they are half of that.
	followerBytes = sizes.Vary[int64]("changes.followerBytes", 8<<20, 1024)
	// PrefetchChanges is how many changes Prefetch should get at a time. It reads prefetchReads partitions at once.
	PrefetchChanges = sizes.Vary("changes.PrefetchChanges", 256, 1)
	prefetchReads   = sizes.Vary("changes.prefetchReads", 128, 1)
)

// rowTree is a B-tree. As an interface, it is not compiled again by every importer.
type rowTree interface {
	Get(row.Entry) (row.Entry, bool)
	ReplaceOrInsert(row.Entry) (row.Entry, bool)
	Delete(row.Entry) (row.Entry, bool)
	AscendGreaterOrEqual(from row.Entry, visit btree.ItemIteratorG[row.Entry])
}

// Follower gives the images of the rows that each change of a log touches. Reading a row's history costs all its
// versions and two round trips. So a Follower reads many rows at once, remembers them, and merges later changes itself.
// What is too large to remember, it reads from the history while it visits.
//
// Invariant: a remembered row is the image at the position of the last Apply. So Apply must get every change of the
// reader's streams, in order.
type Follower struct {
	s          *Service
	log        row.StorageID
	partitions map[partitionID]*knownPartition
	bytes      atomic.Int64
	charged    int64
}

type partitionID struct {
	storage row.StorageID
	key     string
}

// knownPartition is what a Follower remembers of a partition.
type knownPartition struct {
	known []storeapi.Slice // the rows that it has, ascending and apart
	// rows have the deletions that cover them. A known row that is missing has only those.
	rows    rowTree
	header  row.Header // only its deletions count
	encoded []byte     // the header
	statics row.View
	// plain says that header and statics have been read, and that the table has purged none of their deletions.
	plain bool
	bytes int64
}

// Follow returns a follower of a log whose table has a history. Its memory is charged to the account of its calls.
func (s *Service) Follow(log *schema.ChangeLog) *Follower {
	return &Follower{s: s, log: log.Storage, partitions: map[partitionID]*knownPartition{}}
}

func (f *Follower) newPartition(id partitionID) *knownPartition {
	const degree = 16
	less := func(a, b row.Entry) bool { return bytes.Compare(a.Clustering, b.Clustering) < 0 }
	p := &knownPartition{header: row.EmptyHeader, rows: btree.NewWithFreeListG(degree, less, btree.NewFreeListG[row.Entry](0))}
	f.partitions[id] = p
	f.grow(p, len(id.key)+5*entryOverhead)
	return p
}

func (f *Follower) grow(p *knownPartition, bytes int) {
	p.bytes += int64(bytes)
	f.bytes.Add(int64(bytes))
}

func (f *Follower) remember(p *knownPartition, clustering []byte, cells row.View) {
	if old, had := p.rows.Delete(row.Entry{Clustering: clustering}); had {
		f.grow(p, -len(clustering)-len(old.Fragment)-entryOverhead)
	}
	if !bytes.Equal(cells, tombstone(p.header.Covering(clustering))) {
		f.grow(p, len(clustering)+len(cells)+entryOverhead)
		p.rows.ReplaceOrInsert(row.Entry{Clustering: append([]byte{}, clustering...), Fragment: cells})
	}
}

func (f *Follower) forget(id partitionID) {
	if p := f.partitions[id]; p != nil {
		f.bytes.Add(-p.bytes)
		delete(f.partitions, id)
	}
}

func (f *Follower) forgetAll() {
	clear(f.partitions)
	f.bytes.Store(0)
}

// unknown returns the parts of some slices that the partition lacks. REQUIRES: they are ascending and apart.
func (p *knownPartition) unknown(wanted []storeapi.Slice) (missing []storeapi.Slice) {
	endsAfter := func(s storeapi.Slice, key []byte) bool { return s.End == nil || bytes.Compare(s.End, key) > 0 }
	for _, s := range wanted {
		open := true
		at := sort.Search(len(p.known), func(i int) bool { return endsAfter(p.known[i], s.Start) })
		for ; open && at < len(p.known) && endsAfter(s, p.known[at].Start); at++ {
			has := p.known[at]
			if bytes.Compare(s.Start, has.Start) < 0 {
				missing = append(missing, storeapi.Slice{Start: s.Start, End: has.Start})
			}
			s.Start, open = has.End, has.End != nil && endsAfter(s, has.End)
		}
		if open {
			missing = append(missing, s)
		}
	}
	return missing
}

// fetch is what some changes require of a partition.
type fetch struct {
	*knownPartition
	id     partitionID
	first  row.Mutation
	at     Position
	wanted []storeapi.Slice
	failed bool // the rows did not fit
}

// Prefetch reads the rows of the next changes.
func (f *Follower) Prefetch(ctx context.Context, events []Event) error {
	if f.bytes.Load() > followerBytes/2 {
		f.forgetAll()
	}
	fetches, err := f.plan(events)
	if err != nil {
		return err
	}
	reads, reading := errgroup.WithContext(ctx)
	reads.SetLimit(prefetchReads)
	for _, wanted := range fetches {
		reads.Go(func() (err error) {
			defer budget.Recover(&err, "reading a table's history")
			return f.fetch(reading, wanted)
		})
	}
	err = reads.Wait()
	for _, wanted := range fetches {
		if wanted.failed {
			f.forget(wanted.id)
		}
	}
	account := budget.From(ctx)
	account.Release(f.charged)
	if f.charged = f.bytes.Load(); err != nil || account.Charge(f.charged) != nil {
		f.charged = 0
		f.forgetAll()
	}
	return err
}

func (f *Follower) plan(events []Event) (fetches []*fetch, _ error) {
	byID := map[partitionID]*fetch{}
	for i := range events {
		m, _, rows, err := decodeChange(&events[i].Change)
		if err != nil {
			return nil, err
		}
		id := partitionID{m.Storage, string(m.Key)}
		if rows == nil {
			continue
		}
		if byID[id] == nil {
			byID[id] = &fetch{knownPartition: f.partitions[id], id: id, first: m, at: events[i].Position}
			fetches = append(fetches, byID[id])
		}
		if byID[id].wanted = append(byID[id].wanted, rows...); byID[id].knownPartition == nil {
			byID[id].knownPartition = f.newPartition(id)
		}
	}
	return fetches, nil
}

// fetch remembers the rows that a partition lacks, as they were before the first change.
func (f *Follower) fetch(ctx context.Context, p *fetch) error {
	missing := p.unknown(JoinSlices(p.wanted))
	if missing == nil {
		return nil
	}
	w, err := f.s.openImages(f.log, p.first.Storage, p.at)
	if err != nil {
		return err
	}
	if len(w.table.Clustering) == 0 {
		missing = []storeapi.Slice{{}}
	}
	hasHeader, begun := p.plain, p.bytes
	if p.plain = true; hasHeader { // a queue's header has a version for each deletion
		w.headers.End = rowKey(kindHeader, Position{})
	}
	err = w.each(ctx, storeapi.ReadSpec{Token: p.first.Token, Key: p.first.Key, Slices: missing}, func(r *RowImages) (_ bool, err error) {
		switch cells := r.Before.Cells; {
		case r.Clustering == nil && !hasHeader:
			err = f.takeHeader(p.knownPartition, w, r.Before.Statics)
		case r.Clustering != nil && hasHeader:
			cells, err = row.Merge(nil, cells, tombstone(p.header.Covering(r.Clustering)))
			fallthrough
		case r.Clustering != nil:
			f.remember(p.knownPartition, r.Clustering, cells)
		}
		p.failed = f.bytes.Load() > followerBytes || p.bytes-begun > followerBytes/4
		return !p.failed, err
	})
	had := len(p.known)
	for _, s := range missing { // they alias a page of the log
		p.known = append(p.known, storeapi.Slice{Start: bytes.Clone(s.Start), End: bytes.Clone(s.End)})
	}
	p.known = JoinSlices(p.known)
	f.grow(p.knownPartition, (len(p.known)-had)*(entryOverhead+2*len(missing[0].End)))
	return err
}

// takeHeader remembers the header of a walk's current partition.
func (f *Follower) takeHeader(p *knownPartition, w *imageWalk, statics row.View) error {
	var fragments [][]byte
	for _, step := range w.sources[0].headers {
		if w.position.after(step.Position) {
			fragments, p.plain = append(fragments, step.Append(nil)), p.plain && step.purged.gone.isEmpty()
		}
	}
	return f.setHeader(p, statics, fragments...)
}

func (f *Follower) setHeader(p *knownPartition, statics row.View, fragments ...[]byte) error {
	merged, err := row.MergeHeaders(nil, fragments...)
	if err != nil {
		return err
	}
	f.grow(p, len(merged)+len(statics)-len(p.encoded)-len(p.statics))
	p.encoded, p.statics = merged, statics
	p.header, err = row.DecodeHeader(merged)
	return err
}

// Apply visits the rows that a change may have changed, in the order of their keys.
func (f *Follower) Apply(ctx context.Context, c *Change, visit func(*RowImages) error) error {
	m, header, rows, err := decodeChange(c)
	if err != nil || rows == nil {
		return err
	}
	id := partitionID{m.Storage, string(m.Key)}
	// Only the history knows which tombstones the table had purged before an admitted write (purged.go).
	if p := f.partitions[id]; p != nil && m.Admitted == 0 && p.unknown(rows) == nil {
		return f.merge(p, &m, &header, rows, visit)
	}
	f.forget(id)
	w, err := f.s.openImages(f.log, m.Storage, c.Position)
	if err != nil {
		return err
	}
	return w.eachRow(ctx, storeapi.ReadSpec{Token: m.Token, Key: m.Key, Slices: rows}, visit)
}

// merge applies a mutation to the remembered rows, and visits them.
func (f *Follower) merge(p *knownPartition, m *row.Mutation, header *row.Header, reach []storeapi.Slice, visit func(*RowImages) error) error {
	touched := slices.Clone(m.Rows)
	earlier, statics := p.header, p.statics
	if m.Header != nil {
		for _, s := range reach {
			p.rows.AscendGreaterOrEqual(row.Entry{Clustering: s.Start}, func(e row.Entry) bool {
				inside := s.End == nil || bytes.Compare(e.Clustering, s.End) < 0
				if inside {
					touched = append(touched, row.Entry{Clustering: e.Clustering})
				}
				return inside
			})
		}
		slices.SortStableFunc(touched, func(a, b row.Entry) int { return bytes.Compare(a.Clustering, b.Clustering) })
		touched = slices.CompactFunc(touched, func(a, b row.Entry) bool { return bytes.Equal(a.Clustering, b.Clustering) })
		merged, err := row.Merge(nil, statics, header.Static, tombstone(header.Deletion))
		if err == nil {
			err = f.setHeader(p, merged, p.encoded, m.Header)
		}
		if err != nil {
			return err
		}
	}
	for _, e := range touched {
		before, had := p.rows.Get(e)
		if !had {
			before.Fragment = tombstone(earlier.Covering(e.Clustering))
		}
		after, err := row.Merge(nil, before.Fragment, e.Fragment, tombstone(header.Covering(e.Clustering)))
		if err != nil {
			return err
		}
		f.remember(p, e.Clustering, after)
		if err := visit(&RowImages{m.Token, m.Key, e.Clustering, Image{before.Fragment, statics}, Image{after, p.statics}}); err != nil {
			return err
		}
	}
	return nil
}

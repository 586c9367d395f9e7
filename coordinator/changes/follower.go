package changes

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

const (
	// followerBytes bounds the rows that a Follower remembers, and wholePartitionBytes a partition that it reads whole.
	followerBytes       = 8 << 20
	wholePartitionBytes = 1 << 20
	// entryOverhead is about the memory of a remembered row or partition beside its bytes.
	entryOverhead = 96
	// PrefetchChanges is how many changes Prefetch should get at a time. It reads prefetchReads partitions at once.
	PrefetchChanges = 256
	prefetchReads   = 128
)

// Follower gives the images of the rows that each change of a log touches. Reading a row's history costs all its
// versions and two round trips. So a Follower reads many rows at once, remembers them, and merges later changes itself.
// What it doesn't remember, it reads from the history while it visits.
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
	header  row.Header // only its deletions count
	statics row.View
	rows    map[string]row.View // by clustering key, with the deletions that cover them
	whole   bool                // any other row has only those deletions
	large   bool                // it is not worth reading whole
	bytes   int64
}

// Follow returns a follower of a log whose table has a history. Its memory is charged to the account of its calls.
func (s *Service) Follow(log *schema.ChangeLog) *Follower {
	return &Follower{s: s, log: log.Storage, partitions: map[partitionID]*knownPartition{}}
}

func (f *Follower) grow(p *knownPartition, bytes int) {
	p.bytes += int64(bytes)
	f.bytes.Add(int64(bytes))
}

func (f *Follower) remember(p *knownPartition, clustering []byte, cells row.View) {
	if old, known := p.rows[string(clustering)]; known {
		f.grow(p, -len(clustering)-len(old)-entryOverhead)
		delete(p.rows, string(clustering))
	}
	if !p.whole || !bytes.Equal(cells, tombstone(p.header.Covering(clustering))) {
		f.grow(p, len(clustering)+len(cells)+entryOverhead)
		p.rows[string(clustering)] = cells
	}
}

func (f *Follower) forgetAll() {
	clear(f.partitions)
	f.bytes.Store(0)
}

// fetch is what some changes require of a partition.
type fetch struct {
	*knownPartition
	first row.Mutation
	at    Position
	wide  bool // a change has a header
	keys  [][]byte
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
		m, _, err := row.DecodeMutation(events[i].Mutation)
		if err != nil {
			return nil, err
		}
		id := partitionID{m.Storage, string(m.Key)}
		p := f.partitions[id]
		if len(m.Key) == 0 || p != nil && p.whole {
			continue
		}
		if p == nil {
			p = &knownPartition{header: row.EmptyHeader, rows: map[string]row.View{}}
			f.partitions[id] = p
			f.grow(p, len(m.Key)+entryOverhead)
		}
		if byID[id] == nil {
			byID[id] = &fetch{knownPartition: p, first: m, at: events[i].Position}
			fetches = append(fetches, byID[id])
		}
		wanted := byID[id]
		wanted.wide = wanted.wide || m.Header != nil
		for _, e := range m.Rows[:min(len(m.Rows), maxRowSlices)] {
			if _, known := p.rows[string(e.Clustering)]; !known {
				wanted.keys = append(wanted.keys, e.Clustering)
			}
		}
	}
	return fetches, nil
}

func (f *Follower) fetch(ctx context.Context, p *fetch) error {
	if !p.wide && len(p.keys) == 0 {
		return nil
	}
	w, err := f.s.openImages(f.log, p.first.Storage, p.at)
	if err != nil {
		return err
	}
	if len(w.table.Clustering) == 0 || p.wide && !p.large {
		p.whole = true // so that deleted rows take no room
		if p.whole, err = f.read(ctx, w, p, nil); p.whole || err != nil {
			return err
		}
		p.large = true
	}
	if len(p.keys) == 0 {
		return nil
	}
	list := make([]storage.Slice, len(p.keys))
	for i, key := range p.keys {
		list[i] = sliceOfRow(key)
	}
	all, err := f.read(ctx, w, p, JoinSlices(list))
	for _, key := range p.keys {
		if _, found := p.rows[string(key)]; all && !found {
			f.remember(p.knownPartition, key, tombstone(p.header.Covering(key)))
		}
	}
	return err
}

// read remembers some slices of a partition as they were before the walk's position. It reports whether all rows fit.
func (f *Follower) read(ctx context.Context, w *imageWalk, p *fetch, list []storage.Slice) (all bool, err error) {
	all = true
	spec, begun := storage.ReadSpec{Token: p.first.Token, Key: p.first.Key, Slices: list}, p.bytes
	err = w.each(ctx, spec, func(r *RowImages) (bool, error) {
		if r.Clustering != nil {
			f.remember(p.knownPartition, r.Clustering, r.Before.Cells)
			all = f.bytes.Load() < followerBytes && (list != nil || p.bytes-begun < wholePartitionBytes)
			return all, nil
		}
		var headers [][]byte
		for _, step := range w.sources[0].headers {
			if w.position.after(step.Position) {
				headers = append(headers, step.Header.Append(nil))
			}
		}
		return true, f.setHeader(p.knownPartition, r.Before.Statics, headers...)
	})
	return all && err == nil, err
}

func (f *Follower) setHeader(p *knownPartition, statics row.View, fragments ...[]byte) error {
	merged, err := row.MergeHeaders(nil, fragments...)
	if err != nil {
		return err
	}
	f.grow(p, len(merged)+len(statics)-len(p.header.Append(nil))-len(p.statics))
	p.statics = statics
	p.header, err = row.DecodeHeader(merged)
	return err
}

// Apply visits the rows that a change may have changed, in the order of their keys.
func (f *Follower) Apply(ctx context.Context, c *Change, visit func(*RowImages) error) error {
	m, _, err := row.DecodeMutation(c.Mutation)
	if err != nil || len(m.Key) == 0 {
		return err
	}
	header, err := row.DecodeHeader(m.Header)
	if err != nil {
		return err
	}
	id := partitionID{m.Storage, string(m.Key)}
	if m.Admitted != 0 { // only the history knows which tombstones the table had purged (purged.go)
		delete(f.partitions, id)
	}
	p := f.partitions[id]
	if p != nil && p.knowsRowsOf(&m) {
		return f.merge(p, &m, &header, visit)
	}
	w, err := f.s.openImages(f.log, m.Storage, c.Position)
	if err == nil {
		err = w.eachRow(ctx, storage.ReadSpec{Token: m.Token, Key: m.Key, Slices: reach(&m, &header)}, visit)
	}
	if err != nil || p == nil {
		return err
	}
	return f.merge(p, &m, &header, func(*RowImages) error { return nil })
}

func (p *knownPartition) knowsRowsOf(m *row.Mutation) bool {
	unknown := func(e row.Entry) bool {
		_, known := p.rows[string(e.Clustering)]
		return !known
	}
	return p.whole || m.Header == nil && !slices.ContainsFunc(m.Rows, unknown)
}

// merge applies a mutation to the remembered rows, and visits them.
func (f *Follower) merge(p *knownPartition, m *row.Mutation, header *row.Header, visit func(*RowImages) error) error {
	written := make(map[string]row.View, len(m.Rows))
	for _, e := range m.Rows {
		if _, known := p.rows[string(e.Clustering)]; known || p.whole {
			written[string(e.Clustering)] = e.Fragment
		}
	}
	earlier, statics := p.header, p.statics
	if m.Header != nil {
		for key := range p.rows {
			if written[key] == nil && (len(header.Static) > 0 || header.Covering([]byte(key)) != row.NoDeletion) {
				written[key] = nil
			}
		}
		merged, err := row.Merge(nil, statics, header.Static, tombstone(header.Deletion))
		if err == nil {
			err = f.setHeader(p, merged, earlier.Append(nil), m.Header)
		}
		if err != nil {
			return err
		}
	}
	for _, key := range slices.Sorted(maps.Keys(written)) {
		r := RowImages{Token: m.Token, Key: m.Key, Clustering: append([]byte{}, key...)}
		before, known := p.rows[key]
		if !known {
			before = tombstone(earlier.Covering(r.Clustering))
		}
		after, err := row.Merge(nil, before, written[key], tombstone(header.Covering(r.Clustering)))
		if err != nil {
			return err
		}
		f.remember(p, r.Clustering, after)
		r.Before, r.After = Image{before, statics}, Image{after, p.statics}
		if err := visit(&r); err != nil {
			return err
		}
	}
	return nil
}

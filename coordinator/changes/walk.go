package changes

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A Walk gives each row of a history with the steps that made it, across truncations. It holds a page of each hidden
// table and the versions of one partition's header, however many rows and versions there are.
//
// Invariant: an entry of the copy is used only if it was read after the versions at its place. Aging writes to the
// copy before it deletes versions, so no change is missed. Each page of versions therefore discards the copy's page.

// maxHeaderBytes bounds the retained range deletions and writes of static columns in one partition.
const maxHeaderBytes = 64 << 20

// Step is what one change did to a row.
type Step struct {
	Position          // its ID is zero for the state in which a history begins
	Cells    row.View // with a row tombstone, if a range or the partition was deleted
	Statics  row.View // likewise, of the partition's static columns
	Wide     bool     // it is a range or partition deletion, or a write to static columns
	// Truncates says that the table was truncated. The step's ID has the time of that, and no node.
	Truncates bool
	// The tombstones that the table had purged before the step. Apply them before merging the step.
	PurgedCells, PurgedStatics Purged
}

// Part returns what the step does to a row, or to the static row.
func (s *Step) Part(static bool) (purged Purged, written row.View) {
	if static {
		return s.PurgedStatics, s.Statics
	}
	return s.PurgedCells, s.Cells
}

// Walk reads a table's history. It is not safe for concurrent use.
type Walk struct {
	s       *Service
	read    func(context.Context, coordinator.ReadRequest) ([]byte, error) // reads a page of a hidden table
	table   *schema.Table
	from    int64
	until   int64
	trace   [16]byte
	sources []*source
	headers storeapi.Slice // the versions of a partition's header that it reads

	at          place
	headerBytes int
}

// source is one history of the table.
type source struct {
	schema.History
	since            int64 // versions up to here are not told apart
	versions, copied cursor
	headers          []headerStep // of the current partition
	// ordered is the partition's first version with purged tombstones. From there on, no versions are merged in advance.
	ordered Position
}

type headerStep struct {
	Position
	row.Header
	statics row.View
	purged  purgeList
}

// place is a row, or a partition's header, which comes first and has a nil clustering key.
type place struct {
	token           vnodes.Token
	key, clustering []byte
}

func (p *place) compare(o *place) int {
	if c := cmp.Or(cmp.Compare(p.token, o.token), bytes.Compare(p.key, o.key)); c != 0 {
		return c
	}
	switch {
	case p.clustering == nil && o.clustering != nil:
		return -1
	case p.clustering != nil && o.clustering == nil:
		return 1
	}
	return bytes.Compare(p.clustering, o.clustering)
}

// historyEntry is a version, or a part of the copy.
type historyEntry struct {
	place
	at       Position
	fragment []byte
	purged   []byte
}

// cursor reads a hidden table page by page.
type cursor struct {
	table   *schema.Table
	spec    storeapi.ReadSpec
	entries []historyEntry
	ended   bool
}

// Earliest returns the time at which a table's history begins now, or an error if it has none.
func (s *Service) Earliest(t *schema.Table) (int64, error) {
	now := s.Clock.Tentative()
	if err := checkHistory(t); err != nil {
		return 0, err
	}
	return earliestOf(t.Log, now), nil
}

// OpenWalk prepares to read the histories that a table had between two times. from may be schema.AllVersions.
func (s *Service) OpenWalk(t *schema.Table, from, until int64) (*Walk, error) {
	catalog := s.Cluster.View().Catalog
	if now, ok := catalog.Table(t.Keyspace, t.Name); ok && now.ID == t.ID {
		t = now
	}
	earliest, err := s.Earliest(t)
	if err == nil {
		_, err = historyAt(t, until, s.Clock.Tentative())
	}
	if from == schema.AllVersions {
		from = earliest
	} else if err == nil {
		_, err = historyAt(t, from, s.Clock.Tentative())
	}
	if err != nil {
		return nil, err
	}
	w := &Walk{s: s, read: s.readHidden, table: t, from: from, until: until, headers: headerVersions}
	for _, h := range t.Log.History {
		if h.Until != 0 && h.Until <= earliest || h.Since > until {
			continue
		}
		src := &source{History: h, since: max(earliest, h.Since)}
		src.versions.table, _ = catalog.TableByStorage(h.Changes)
		if src.copied.table, _ = catalog.TableByStorage(h.Copy); src.copied.table == nil {
			return nil, invalid("Table %s was dropped", t.FullName())
		}
		if h.Until == 0 || h.Until >= from {
			w.sources = append(w.sources, src)
		}
	}
	return w, nil
}

func (s *Service) readHidden(ctx context.Context, r coordinator.ReadRequest) ([]byte, error) {
	return readPage(ctx, s.Coordinator, r)
}

// Rows calls visit with each row that a spec's key or range and its slices select, until visit returns false. A
// partition's static row comes first. spec.After must not lie within a partition. The steps are complete up to the
// walk's end, and may go on beyond it.
func (w *Walk) Rows(ctx context.Context, spec *storeapi.ReadSpec, visit func(*RowHistory) (more bool, err error)) error {
	first, last := streamsOf(w.table.Log, spec)
	if err := w.s.awaitIndexed(ctx, w.table.Log, first, last, w.until); err != nil {
		return err
	}
	return w.rows(ctx, spec, visit)
}

// walkOf returns a walk that tells all versions of one history apart, also those that have left the retention.
func (s *Service) walkOf(t *schema.Table, h schema.History) (*Walk, error) {
	catalog, src := s.Cluster.View().Catalog, &source{}
	src.versions.table, _ = catalog.TableByStorage(h.Changes)
	if src.copied.table, _ = catalog.TableByStorage(h.Copy); src.copied.table == nil {
		return nil, invalid("The history of %s was deleted", t.FullName())
	}
	return &Walk{
		s: s, read: s.readHidden, table: t, from: row.Never, until: s.Clock.Stamp(), sources: []*source{src}, headers: headerVersions,
	}, nil
}

// rows is Rows, without waiting for versions.
func (w *Walk) rows(ctx context.Context, spec *storeapi.ReadSpec, visit func(*RowHistory) (more bool, err error)) error {
	w.at = place{}
	for _, src := range w.sources {
		read := storeapi.ReadSpec{Token: spec.Token, Key: spec.Key, Range: spec.Range, After: spec.After, ByteLimit: pageBytes}
		src.versions, src.copied = cursor{table: src.versions.table, spec: read}, cursor{table: src.copied.table, spec: read}
		src.versions.spec.Slices = append([]storeapi.Slice{w.headers}, versionSlices(spec.Slices)...)
		src.copied.spec.Slices = spec.Slices
	}
	for {
		next, err := w.nextPlace(ctx)
		if err != nil || next == nil {
			return err
		}
		if bytes.Equal(next.key, w.at.key) {
			w.at = *next
		} else if err := w.enter(ctx, next); err != nil {
			return err
		}
		r := &RowHistory{Token: w.at.token, Key: w.at.key, Clustering: w.at.clustering, w: w}
		if more, err := visit(r); err != nil || !more {
			return err
		}
	}
}

// nextPlace returns the first place after the current one that any source has, or nil.
func (w *Walk) nextPlace(ctx context.Context) (next *place, err error) {
	for _, src := range w.sources {
		for _, c := range []*cursor{&src.versions, &src.copied} {
			e, err := w.peek(ctx, src, c)
			for err == nil && e != nil && w.at.key != nil && e.compare(&w.at) == 0 {
				c.entries = c.entries[1:]
				e, err = w.peek(ctx, src, c)
			}
			if err != nil {
				return nil, err
			}
			if e != nil && (next == nil || e.compare(next) < 0) {
				next = &e.place
			}
		}
	}
	return next, nil
}

// peek returns a cursor's first entry at or after the current place, or nil.
func (w *Walk) peek(ctx context.Context, src *source, c *cursor) (*historyEntry, error) {
	for {
		for len(c.entries) > 0 && w.at.key != nil && c.entries[0].compare(&w.at) < 0 {
			c.entries = c.entries[1:]
		}
		switch {
		case len(c.entries) > 0:
			return &c.entries[0], nil
		case c.ended:
			return nil, nil
		}
		if err := w.load(ctx, c, c == &src.versions); err != nil {
			return nil, err
		}
		if c == &src.versions && w.at.key != nil {
			src.copied.entries, src.copied.ended = nil, false
			src.copied.spec.After = &row.Position{Token: w.at.token, Key: w.at.key, Clustering: w.at.clustering}
			src.copied.spec.After.Inclusive = w.at.clustering != nil
		}
	}
}

func (w *Walk) load(ctx context.Context, c *cursor, versions bool) error {
	c.spec.Storage, c.spec.Now = c.table.Storage, w.until/1e6
	request := coordinator.ReadRequest{Level: consistency.Quorum, Table: c.table, Spec: c.spec, Trace: w.trace}
	page, err := w.read(ctx, request)
	if err != nil {
		return err
	}
	if now := w.s.Clock.Tentative(); w.from < now-w.table.Log.Keep*1e6-agingMargin.Microseconds()/2 {
		return invalid("The time %s has left the history of %s while it was read", timeText(w.from), w.table.FullName())
	}
	partitions, stop, err := row.PageMutations(c.table.Storage, page)
	if err != nil {
		return err
	}
	c.entries, c.spec.After, c.ended = nil, stop, stop == nil
	for _, p := range partitions {
		if !versions && p.Header != nil {
			c.entries = append(c.entries, historyEntry{place: place{p.Token, p.Key, nil}, fragment: p.Header})
		}
		for _, e := range p.Rows {
			v, live := version{clustering: e.Clustering, fragment: e.Fragment}, true
			if versions {
				if v, live, err = decodeVersion(e.Clustering, e.Fragment); err != nil {
					return err
				}
			}
			if v.header {
				v.clustering = nil
			} else if v.clustering == nil {
				v.clustering = []byte{}
			}
			if live {
				c.entries = append(c.entries, historyEntry{place{p.Token, p.Key, v.clustering}, v.Position, v.fragment, v.purged})
			}
		}
	}
	return nil
}

type merger func(dst []byte, fragments ...[]byte) ([]byte, error)

// each calls f with the state of the current place at a source's beginning, which has the zero position, and then with
// its later versions.
func (w *Walk) each(ctx context.Context, src *source, merge merger, f func(historyEntry) error) error {
	var base []byte
	for _, c := range []*cursor{&src.versions, &src.copied} {
		for {
			e, err := w.peek(ctx, src, c)
			if err != nil {
				return err
			}
			if e == nil || e.compare(&w.at) != 0 || e.at.Time > src.since {
				break
			}
			if e.purged != nil {
				src.ordered = earlier(src.ordered, e.at)
			}
			if !src.ordered.after(e.at) {
				break
			}
			if base, err = merge(nil, base, e.fragment); err != nil {
				return err
			}
			if c.entries = c.entries[1:]; c == &src.copied {
				break
			}
		}
	}
	if err := f(historyEntry{fragment: base}); err != nil {
		return err
	}
	for {
		e, err := w.peek(ctx, src, &src.versions)
		if err != nil || e == nil || e.compare(&w.at) != 0 {
			return err
		}
		src.versions.entries = src.versions.entries[1:]
		if err := f(*e); err != nil {
			return err
		}
	}
}

// enter moves to the header of a partition, and reads its versions.
func (w *Walk) enter(ctx context.Context, partition *place) error {
	w.at, w.headerBytes = place{token: partition.token, key: partition.key}, 0
	for _, src := range w.sources {
		src.headers, src.ordered = nil, endOfLog
		err := w.each(ctx, src, row.MergeHeaders, func(e historyEntry) error {
			const overhead = 128
			if w.headerBytes += len(e.fragment) + len(e.purged) + overhead; w.headerBytes > maxHeaderBytes {
				return invalid("The history of a partition of %s has more than %d MiB of range deletions and static values; "+
					"read it with AS OF SYSTEM TIME", w.table.FullName(), maxHeaderBytes>>20)
			}
			header, err := row.DecodeHeader(slices.Clone(e.fragment))
			if err != nil {
				return err
			}
			step := headerStep{Position: e.at, Header: header}
			if step.statics, err = staticRow(&header); err == nil && e.purged != nil {
				step.purged, err = decodePurgeList(slices.Clone(e.purged))
			}
			src.headers = append(src.headers, step)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// staticRow returns a header's static columns, with the partition's deletion as a row tombstone.
func staticRow(h *row.Header) (row.View, error) {
	return row.Merge(nil, h.Static, tombstone(h.Deletion))
}

// tombstone returns the fragment that deletes a row, or nil for row.NoDeletion.
func tombstone(timestamp int64) row.View {
	if timestamp == row.NoDeletion {
		return nil
	}
	var b row.Builder
	b.Delete(timestamp)
	return b.Append(nil)
}

// RowHistory is a row of a Walk. It is valid until visit returns.
type RowHistory struct {
	Token      vnodes.Token
	Key        []byte
	Clustering []byte // nil: the partition's static row, whose steps have no Cells

	w *Walk
}

// Steps calls f with the row's steps in the order of the log. It can be called once.
func (r *RowHistory) Steps(ctx context.Context, f func(*Step) error) error {
	for _, src := range r.w.sources {
		if err := r.stepsIn(ctx, src, f); err != nil {
			return err
		}
		if src.Until != 0 {
			if err := f(&Step{Position: onTime(row.ChangeID{Time: src.Until}), Truncates: true}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *RowHistory) stepsIn(ctx context.Context, src *source, f func(*Step) error) error {
	give := func(step Step) error {
		if len(step.Cells)+len(step.Statics)+len(step.PurgedCells.gone)+len(step.PurgedStatics.gone) == 0 {
			return nil
		}
		if step.Time <= src.since {
			step.Position = Position{Time: src.since}
		}
		if src.Until != 0 { // it was written while TRUNCATE was being decided
			step.Time = min(step.Time, src.Until)
		}
		return f(&step)
	}
	headers := src.headers
	giveHeaders := func(upTo Position) error {
		for ; len(headers) > 0 && !headers[0].after(upTo); headers = headers[1:] {
			step := Step{Position: headers[0].Position, Statics: headers[0].statics, Wide: true}
			if step.PurgedStatics = headers[0].purged.of(nil); r.Clustering != nil {
				step.Cells = tombstone(headers[0].Covering(r.Clustering))
				step.PurgedCells = headers[0].purged.of(r.Clustering)
			}
			if err := give(step); err != nil {
				return err
			}
		}
		return nil
	}
	if r.Clustering != nil {
		err := r.w.each(ctx, src, row.Merge, func(e historyEntry) error {
			if err := giveHeaders(e.at); err != nil {
				return err
			}
			return give(Step{Position: e.at, Cells: e.fragment})
		})
		if err != nil {
			return err
		}
	}
	return giveHeaders(endOfLog)
}

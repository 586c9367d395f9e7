package changes

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func invalid(format string, args ...any) error {
	return &schema.Error{Kind: schema.ErrInvalid, Msg: fmt.Sprintf(format, args...)}
}

func timeText(us int64) string { return time.UnixMicro(us).UTC().Format(time.RFC3339Nano) }

func checkHistory(t *schema.Table) error {
	switch {
	case !t.Has(schema.TraitHistory):
		return invalid("Table %s keeps no history. %s", t.FullName(), t.HistoryAdvice())
	case t.Log.Filling() != nil:
		return invalid("The history of %s has not begun yet: its rows are being copied, which requires all nodes to be up", t.FullName())
	}
	return nil
}

func earliestOf(log *schema.ChangeLog, now int64) int64 {
	return max(log.History[0].Since, now-log.Keep*1e6)
}

// historyAt returns the history in which a table can be read as of a time.
func historyAt(t *schema.Table, at, now int64) (schema.History, error) {
	if err := checkHistory(t); err != nil {
		return schema.History{}, err
	}
	if at > now {
		return schema.History{}, invalid("Cannot read %s as of %s, which is in the future", t.FullName(), timeText(at))
	}
	earliest := earliestOf(t.Log, now)
	for _, h := range t.Log.History {
		if at >= earliest && at >= h.Since && (h.Until == 0 || at < h.Until) {
			return h, nil
		}
	}
	return schema.History{}, invalid("Cannot read %s as of %s: its history begins at %s", t.FullName(), timeText(at), timeText(earliest))
}

// ReadAsOf is coordinator.Coordinator.Read for a table whose AsOf is set. It reads at QUORUM, whatever the request says.
func (s *Service) ReadAsOf(ctx context.Context, r *coordinator.ReadRequest, done func(page []byte, err error)) {
	// The caller applies only the missing values that the table still has.
	now := r.Table.Missing()
	if then := now.At(r.Table.AsOf); len(then.Columns) > len(now.Columns) && r.Table.VersionsFrom == 0 {
		done = filling(then, done)
	}
	read := &startedRead{pastRead: pastRead{s: s}, ctx: ctx, request: *r, done: done}
	if !read.start() {
		read.handOver()
	}
}

// filling returns a function that gives the rows of a page their missing values, and passes it to done.
func filling(missing schema.MissingValues, done func([]byte, error)) func([]byte, error) {
	return func(page []byte, err error) {
		if err != nil {
			done(nil, err)
			return
		}
		partitions, stop, err := row.PageMutations(0, page)
		var w row.PageWriter
		w.Reset(nil)
		for _, p := range partitions {
			w.Partition(p.Token, p.Key, p.Header)
			for _, e := range p.Rows {
				w.Row(e.Clustering, missing.Fill(e.Fragment))
			}
		}
		done(w.Finish(stop), err)
	}
}

// readAsOf merges a page of the copy with the versions up to the time. The versions are read first, because aging
// writes to the copy before it deletes them.
func (s *Service) readAsOf(ctx context.Context, r *coordinator.ReadRequest) (_ []byte, err error) {
	defer budget.Recover(&err, "reading a table's history")
	if r.Table.VersionsFrom != 0 {
		return s.readVersions(ctx, r)
	}
	past := &pastRead{s: s}
	if err := past.open(r); err != nil {
		return nil, err
	}
	first, last := streamsOf(past.table.Log, &past.spec)
	if err := s.awaitIndexed(ctx, past.table.Log, first, last, past.at); err != nil {
		return nil, err
	}
	recent, err := past.versions(ctx)
	if err != nil {
		return nil, err
	}
	old, err := readPage(ctx, s.Coordinator, past.copyRequest())
	if err != nil {
		return nil, err
	}
	page, err := past.merge(recent, old)
	if err != nil || len(past.reordered) == 0 {
		return page, err
	}
	return past.replayInOrder(ctx, page)
}

func (p *pastRead) versionRequest(spec storeapi.ReadSpec) coordinator.ReadRequest {
	return coordinator.ReadRequest{Level: consistency.Quorum, Table: p.changes, Spec: spec, Trace: p.trace}
}

func (p *pastRead) copyRequest() coordinator.ReadRequest {
	r := coordinator.ReadRequest{Level: consistency.Quorum, Table: p.delayed, Spec: p.spec, Trace: p.trace}
	r.Spec.Storage = p.delayed.Storage
	return r
}

// merge makes the answer of what versions returned, and of the page of the copy that was read afterwards.
func (p *pastRead) merge(recent, old []byte) ([]byte, error) {
	if p.at < p.s.Clock.Stamp()-p.table.Log.Keep*1e6 {
		if _, err := historyAt(p.table, p.at, p.s.Clock.Tentative()-agingMargin.Microseconds()/2); err != nil {
			return nil, err // the read took so long that the copy may have later changes
		}
	}
	if p.spec.OneRow() && isEmpty(old) {
		return recent, nil
	}
	merged, err := readrepair.Merge(p.delayed.Storage, [][]byte{recent, old}, p.spec.Reverse)
	if err != nil {
		return nil, err
	}
	return merged.Page, nil
}

// isEmpty reports whether a page has read everything, and found nothing.
func isEmpty(page []byte) bool {
	var r row.PageReader
	r.Reset(page)
	event, err := r.Next()
	return err == nil && event == row.PageEnd && r.Stop() == nil
}

// pastRead is one page of a table as of a time.
type pastRead struct {
	s                *Service
	table            *schema.Table
	changes, delayed *schema.Table
	at               int64
	spec             storeapi.ReadSpec // without what the two tables cannot do, and a merge cannot keep
	trace            [16]byte

	history   schema.History
	reordered map[string][][]byte // by partition key: the rows that have lost tombstones (purged.go)
}

// open finds the tables of the history.
func (p *pastRead) open(r *coordinator.ReadRequest) error {
	p.table, p.at, p.trace = r.Table, r.Table.AsOf, r.Trace
	catalog := p.s.Cluster.View().Catalog
	if now, ok := catalog.Table(r.Table.Keyspace, r.Table.Name); ok && now.ID == r.Table.ID {
		p.table = now
	}
	h, err := historyAt(p.table, p.at, p.s.Clock.Tentative())
	if err != nil {
		return err
	}
	p.history = h
	p.changes, _ = catalog.TableByStorage(h.Changes)
	if p.delayed, _ = catalog.TableByStorage(h.Copy); p.delayed == nil {
		return invalid("Table %s was dropped", r.Table.FullName())
	}
	in := &r.Spec
	p.spec = storeapi.ReadSpec{Token: in.Token, Key: in.Key, Range: in.Range, Slices: in.Slices, Reverse: in.Reverse, After: in.After,
		Now: p.at / 1e6, RowLimit: in.RowLimit, ByteLimit: in.ByteLimit}
	return nil
}

// streamsOf returns the first and the last stream that have changes of what a spec reads.
func streamsOf(log *schema.ChangeLog, spec *storeapi.ReadSpec) (first, last int) {
	if spec.Key == nil {
		return log.StreamOf(spec.Range.Start + 1), log.StreamOf(spec.Range.End)
	}
	return log.StreamOf(spec.Token), log.StreamOf(spec.Token)
}

// indexedPause is the pause between two looks at a stream whose versions are awaited.
const indexedPause = 20 * time.Millisecond

// knownIndexed reports whether this node has seen that a stream has the versions of all its changes up to a time.
func (s *Service) knownIndexed(stream outbox.Stream, at int64) (known bool) {
	s.with(stream, func(st *streamState) { known = st.indexed >= at })
	return known
}

// awaitIndexed returns once some streams have the versions of all their changes up to a time.
func (s *Service) awaitIndexed(ctx context.Context, log *schema.ChangeLog, first, last int, at int64) error {
	var behind []outbox.Stream
	for i := first; i <= last; i++ {
		if stream := (outbox.Stream{Log: log.Storage, Index: i}); !s.knownIndexed(stream, at) {
			behind = append(behind, stream)
		}
	}
	for begun, woken := time.Now(), (time.Time{}); len(behind) > 0; {
		var err error
		if behind, err = s.stillBehind(ctx, behind, at); err != nil || len(behind) == 0 {
			return err
		}
		if time.Since(begun) > s.Timeouts().For(ctx).Read {
			return &coordinator.Timeout{Level: consistency.Quorum, BlockFor: 1}
		}
		if time.Since(woken) > remindAfter {
			woken = time.Now()
			for _, stream := range behind {
				s.wake(stream, at)
			}
		}
		if err := clock.Sleep(ctx, indexedPause); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) stillBehind(ctx context.Context, streams []outbox.Stream, at int64) (behind []outbox.Stream, err error) {
	for _, stream := range streams {
		p, err := s.openPartition(stream)
		if err != nil {
			return nil, invalid("%v", err)
		}
		page, err := p.read(ctx, consistency.Quorum, noRows, nil)
		if err != nil {
			return nil, err
		}
		s.with(stream, func(st *streamState) { st.indexed = max(st.indexed, page.indexed) })
		if page.indexed < at {
			behind = append(behind, stream)
		}
	}
	return behind, nil
}

var headerVersions = storeapi.Slice{Start: appendBlob(nil, []byte{kindHeader}), End: rowPrefix(nil)}

// afterRow is behind all versions of a row.
func afterRow(clustering []byte) []byte { return append(rowPrefix(clustering), 0xFF) }

// versionSlices returns the slices that have the versions of some slices' rows.
func versionSlices(rows []storeapi.Slice) (list []storeapi.Slice) {
	if len(rows) == 0 {
		rows = []storeapi.Slice{{}}
	}
	for _, s := range rows {
		slice := storeapi.Slice{Start: rowPrefix(s.Start)}
		if s.End != nil {
			slice.End = rowPrefix(s.End)
		}
		list = append(list, slice)
	}
	return list
}

// versionSpec translates the read into one of the versions.
func (p *pastRead) versionSpec() storeapi.ReadSpec {
	spec := p.spec
	spec.Storage, spec.Slices, spec.RowLimit = p.changes.Storage, versionSlices(p.spec.Slices), 0
	if spec.ByteLimit = pageBytes; p.spec.RowLimit > 0 {
		spec.RowLimit = versionsPerRow * p.spec.RowLimit
	}
	if !spec.Reverse {
		spec.Slices = append([]storeapi.Slice{headerVersions}, spec.Slices...)
	}
	if after := p.spec.After; after != nil && after.Clustering != nil && !after.Done {
		spec.After = &row.Position{Token: after.Token, Key: after.Key, Clustering: afterRow(after.Clustering)}
		if after.Inclusive != spec.Reverse {
			spec.After.Clustering = rowPrefix(after.Clustering)
		}
	}
	return spec
}

// versionsPerRow is how many versions are read at first for each row that is wanted.
const versionsPerRow = 16

// walk calls visit with the rows of the pages of versions, and endPage after each page, until that returns false.
func (p *pastRead) walk(ctx context.Context, spec storeapi.ReadSpec, visit func(partition *row.Mutation, v version, deleted bool) error,
	endPage func(stop *row.Position) bool) error {
	for {
		page, err := readPage(ctx, p.s.Coordinator, p.versionRequest(spec))
		if err != nil {
			return err
		}
		partitions, stop, err := row.PageMutations(spec.Storage, page)
		for i := 0; i < len(partitions) && err == nil; i++ {
			for _, e := range partitions[i].Rows {
				v, ok, err := decodeVersion(e.Clustering, e.Fragment)
				if err == nil {
					err = visit(&partitions[i], v, !ok)
				}
				if err != nil {
					return err
				}
			}
		}
		if err != nil || !endPage(stop) || stop == nil {
			return err
		}
		spec.After, spec.RowLimit = stop, 0
	}
}

// header returns what the versions of a partition's header come to.
func (p *pastRead) header(ctx context.Context, partition *row.Mutation) error {
	spec := storeapi.ReadSpec{Storage: p.changes.Storage, Token: partition.Token, Key: partition.Key, Now: p.spec.Now}
	spec.Slices = []storeapi.Slice{headerVersions}
	return p.walk(ctx, spec, func(_ *row.Mutation, v version, deleted bool) error {
		if deleted || v.Time > p.at {
			return nil
		}
		return p.mergeVersion(&v, partition)
	}, func(*row.Position) bool { return true })
}

// versions returns a page of the table, as if only the versions up to the time had been written to it.
func (p *pastRead) versions(ctx context.Context) ([]byte, error) {
	b := pastPage{pastRead: p}
	// The header's versions come before the rows', so these reads would miss them.
	if after := p.spec.After; p.spec.Reverse || after != nil && after.Clustering != nil && !after.Done {
		first := row.Mutation{Token: p.spec.Token, Key: p.spec.Key}
		if p.spec.Key == nil && after != nil {
			first.Token, first.Key = after.Token, after.Key
		}
		if first.Key == nil {
			return nil, invalid("A scan of a table's history cannot be reversed")
		}
		if err := p.header(ctx, &first); err != nil {
			return nil, err
		}
		b.partitions = []row.Mutation{first}
	}
	if err := p.walk(ctx, p.versionSpec(), b.add, b.endPage); err != nil {
		return nil, err
	}
	return b.finish()
}

// pastPage builds a page from versions. It can stop only behind a row all of whose versions it has seen.
type pastPage struct {
	*pastRead
	partitions []row.Mutation
	current    *row.Position // the row of the last version
	complete   *row.Position // the row before it
	stop       *row.Position
}

func (b *pastPage) add(partition *row.Mutation, v version, deleted bool) error {
	if deleted {
		return nil
	}
	if n := len(b.partitions); n == 0 || !bytes.Equal(b.partitions[n-1].Key, partition.Key) {
		if n > 0 {
			b.complete, b.current = &row.Position{Token: b.partitions[n-1].Token, Key: b.partitions[n-1].Key, Done: true}, nil
		}
		b.partitions = append(b.partitions, row.Mutation{Token: partition.Token, Key: partition.Key})
	}
	if !v.header && (b.current == nil || !bytes.Equal(b.current.Clustering, v.clustering)) {
		if b.current != nil {
			b.complete = b.current
		}
		b.current = &row.Position{Token: partition.Token, Key: partition.Key, Clustering: v.clustering}
	}
	if v.Time > b.at {
		return nil
	}
	return b.mergeVersion(&v, &b.partitions[len(b.partitions)-1])
}

func (b *pastPage) endPage(stop *row.Position) (more bool) {
	if b.stop = b.complete; stop == nil || stop.Done {
		b.stop = stop
		return false
	}
	return b.stop == nil
}

// finish writes the page. What it has beyond its stop is incomplete, and the merge leaves it out.
func (b *pastPage) finish() ([]byte, error) {
	var w row.PageWriter
	w.Reset(nil)
	for _, p := range b.partitions {
		header, err := row.DecodeHeader(p.Header)
		if err != nil {
			return nil, err
		}
		w.Partition(p.Token, p.Key, p.Header)
		stops := b.stop != nil && bytes.Equal(b.stop.Key, p.Key)
		for _, e := range p.Rows {
			if stops && !b.stop.Done {
				if order := bytes.Compare(e.Clustering, b.stop.Clustering); order != 0 && (order > 0) != b.spec.Reverse {
					break
				}
			}
			w.Row(e.Clustering, row.Shadow(nil, e.Fragment, header.Covering(e.Clustering)))
		}
		if stops {
			break
		}
	}
	return w.Finish(b.stop), nil
}

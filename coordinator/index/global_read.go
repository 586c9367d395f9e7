package index

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A read by a global index (storeapi.Match.Global) returns a page of a token range, as a read by a local index does:
//
//	entries  one partition of the hidden table for each value, from where the page begins
//	rows     those that the entries name, by key, a wave of partitions at a time
//	decide   a row is in the page if it has one of the values now
//
// All reads are at the request's consistency level, except as entryLevel says.
var (
	// lookupEntries bounds the entries that one page follows. leastEntries are read of each value, however many there
	// are.
	lookupEntries = sizes.Vary("index.lookupEntries", 1024, 2)
	leastEntries  = sizes.Vary("index.leastEntries", 8, 1)
	// entryPasses bounds how often one page reads entries of a value.
	entryPasses = sizes.Vary("index.entryPasses", 8, 1)
	// lookupBytes ends a page after a wave, and mostLookupBytes within one. wavePartitionBytes bounds the read of one
	// partition.
	lookupBytes        = sizes.Vary("index.lookupBytes", 1<<20, 128)
	mostLookupBytes    = 4 * lookupBytes
	wavePartitionBytes = sizes.Vary("index.wavePartitionBytes", 256<<10, 64)
	// A page's first wave has firstWave partitions. Later ones have as many as fill a page, up to wavePartitions.
	firstWave      = sizes.Vary("index.firstWave", 4, 1)
	wavePartitions = 2 * maxViewReads
)

// indexRead reads the entries and rows of one global index, on the caller's goroutine.
type indexRead struct {
	snapshot *coordinator.SnapshotRead // nil: the present

	c       *Coordinator
	ctx     context.Context
	level   consistency.Level
	trace   [16]byte
	table   *schema.Table
	index   *schema.Index
	entries *schema.Table
	now     int64           // unix seconds
	until   time.Time       // zero: each read has a timeout of its own
	memory  *budget.Account // of the pages that were read; nil: their number bounds them

	undecided atomic.Bool // see EntryScan.Undecided
}

// read waits for one page.
func (r *indexRead) read(t *schema.Table, level consistency.Level, spec storeapi.ReadSpec) (page []byte, err error) {
	until := r.until
	if until.IsZero() {
		until = coordinator.EndOf(r.ctx, time.Now(), r.c.core.Timeouts().For(r.ctx).Range)
	}
	spec.Storage, spec.Now = t.Storage, r.now
	request := coordinator.ReadRequest{Level: level, Table: t, Spec: spec, Trace: r.trace, Snapshot: r.snapshot}
	request.LiveOnly = t == r.entries
	request.HasFallback = t == r.entries
	if r.snapshot != nil && t == r.entries {
		page, err = r.entriesSince(request, until)
	} else {
		page, err = r.c.readPage(r.ctx, until, request)
	}
	if err := r.memory.Charge(int64(len(page))); err != nil {
		return nil, &coordinator.Overloaded{What: "reading by a global index: " + err.Error()}
	}
	return page, err
}

// entry is a live entry: its partition key, its timestamp, and the row that it names.
type entry struct {
	key   []byte
	stamp int64
	row   row.Position
}

// readEntries returns the live entries of one page, and where the page stopped.
func (r *indexRead) readEntries(level consistency.Level, spec storeapi.ReadSpec) (list []entry, stop *row.Position, err error) {
	page, err := r.read(r.entries, level, spec)
	if err != nil {
		return nil, nil, err
	}
	var reader row.PageReader
	for reader.Reset(page); ; {
		switch event, err := reader.Next(); {
		case err != nil || event == row.PageEnd:
			return list, reader.Stop(), err
		case event == row.PageRow && reader.Row.LiveAt(r.now):
			at, err := rowOfEntry(r.entries, reader.Clustering)
			if err != nil {
				return nil, nil, err
			}
			list = append(list, entry{key: reader.Key, stamp: reader.Row.MaxTimestamp(), row: at})
		}
	}
}

func compareRows(a, b row.Position) int {
	return cmp.Or(cmp.Compare(a.Token, b.Token), bytes.Compare(a.Key, b.Key), bytes.Compare(a.Clustering, b.Clustering))
}

// byPartition cuts sorted rows into those of one partition each.
func byPartition(rows []row.Position) (runs [][]row.Position) {
	for len(rows) > 0 {
		n := 1
		for n < len(rows) && bytes.Equal(rows[n].Key, rows[0].Key) {
			n++
		}
		runs, rows = append(runs, rows[:n]), rows[n:]
	}
	return runs
}

// specOfRows reads sorted rows of one partition.
func specOfRows(rows []row.Position) storeapi.ReadSpec {
	clusterings := make([][]byte, len(rows))
	for i := range rows {
		clusterings[i] = rows[i].Clustering
	}
	return storeapi.ReadSpec{Token: rows[0].Token, Key: rows[0].Key, Slices: coordinator.RowSlices(clusterings)}
}

// lookup is one page that is being read by a global index.
type lookup struct {
	indexRead
	spec storeapi.ReadSpec
	keys [][]byte // of the values' entries: sorted, distinct
	page row.PageWriter
	kept int // rows in the page
	most int // bytes of the largest read of a partition

	refused bool // replicas have refused the entries, as they do while those are rebuilt
}

// newLookup returns nil if a request has to scan instead: its index was dropped, or cannot serve it.
func (c *Coordinator) newLookup(ctx context.Context, r *coordinator.ReadRequest, until time.Time) *lookup {
	view := c.Cluster.View()
	t := view.Indexed(r.Spec.Storage)
	if t == nil || r.Spec.Key != nil || r.Spec.Reverse {
		return nil
	}
	i := slices.IndexFunc(t.Indexes, func(x *schema.Index) bool { return x.Storage == r.Spec.Match.Index })
	if i < 0 {
		return nil
	}
	// Such a read has to find a write that only a minority has, and the build may have gone on without that minority.
	if t.Provisional && (r.Level == consistency.All || r.Level == consistency.Two || r.Level == consistency.Three) {
		return nil
	}
	l := &lookup{spec: r.Spec}
	l.indexRead = indexRead{c: c, ctx: ctx, level: r.Level, trace: r.Trace, table: t, index: t.Indexes[i], now: r.Spec.Now, until: until}
	l.entries, _ = view.Catalog.TableByStorage(l.index.Storage)
	if l.snapshot = r.Snapshot; l.snapshot != nil && !hadIndex(l.snapshot, l.table, l.index) {
		return nil
	}
	return l
}

// entryLevel returns the consistency level of the reads of entries. A replica that missed the build of a provisional
// index has the old rows, but not their entries.
func (l *lookup) entryLevel() consistency.Level {
	if l.table.Provisional && (l.level == consistency.One || l.level == consistency.LocalOne) {
		return consistency.LocalQuorum
	}
	return l.level
}

// ReadGlobal reads a page for a request with Match.Global. It implements coordinator.Indexes.
func (c *Coordinator) ReadGlobal(ctx context.Context, r *coordinator.ReadRequest, until time.Time, done func([]byte, error)) {
	scan := *r
	scan.Spec.Match = nil
	l := c.newLookup(ctx, r, until)
	if l == nil {
		c.core.SendRead(ctx, &scan, until, done)
		return
	}
	fault.Index.Take()
	c.stats.Lookups.Add(1)
	go func() {
		page, err := l.run()
		lacksQuorum := l.entryLevel() != l.level && errors.As(err, new(*coordinator.Unavailable))
		if lacksQuorum || l.refused || err != nil && !c.Cluster.View().Has(l.entries.Storage) {
			c.core.SendRead(ctx, &scan, until, done)
			return
		}
		done(page, err)
	}()
}

func (l *lookup) run() (_ []byte, failed error) {
	defer budget.Recover(&failed, "reading by a global index")
	l.memory = new(budget.Account)
	l.memory.Init(l.c.Memory)
	defer l.memory.Close()
	for _, value := range l.spec.Match.Global {
		l.keys = append(l.keys, l.index.EntryKey(l.table, value))
	}
	slices.SortFunc(l.keys, bytes.Compare)
	l.keys = slices.CompactFunc(l.keys, bytes.Equal)
	span := l.c.Traces.Span(l.trace, "coordinator")
	span.Addf("Reading the entries of %d value(s) in global index %s", len(l.keys), l.index.Name)
	rows, stop, err := l.find()
	if err != nil {
		l.refused = errors.As(err, new(*coordinator.Failure))
		return nil, err
	}
	runs := byPartition(rows)
	span.Addf("Reading %d row(s) of %d partition(s) by primary key", len(rows), len(runs))
	l.page.Reset(nil)
	for size := firstWave; len(runs) > 0; size = min(lookupBytes/(l.most+1)+1, wavePartitions) {
		wave := runs[:min(len(runs), size)]
		cut, err := l.readWave(wave)
		if err != nil {
			return nil, err
		}
		if runs = runs[len(wave):]; cut == nil && len(runs) > 0 && (l.page.Len() >= lookupBytes || l.isLate()) {
			cut = lastRow(wave[len(wave)-1])
		}
		if cut != nil {
			return l.page.Finish(cut), nil
		}
	}
	return l.page.Finish(stop), nil
}

// isLate reports whether the page should end, because half of its time is used.
func (l *lookup) isLate() bool { return time.Until(l.until) < l.c.core.Timeouts().For(l.ctx).Range/2 }

func lastRow(run []row.Position) *row.Position { return &run[len(run)-1] }

// bounds returns the entries of the rows that the page may have; false: there are none.
func (l *lookup) bounds() (s storeapi.Slice, some bool) {
	span, after := l.spec.Range, l.spec.After
	if span.Start == vnodes.MaxToken {
		return s, false
	}
	s.Start = appendEntryToken(nil, span.Start+1)
	if span.End < vnodes.MaxToken {
		s.End = appendEntryToken(nil, span.End+1)
	}
	var from []byte
	switch {
	case after == nil:
	case after.Done && len(after.Key) == 0 && after.Token == vnodes.MaxToken:
		return s, false
	case after.Done && len(after.Key) == 0:
		from = appendEntryToken(nil, after.Token+1)
	case after.Done:
		from = appendEntryPartition(nil, after.Token, append(slices.Clone(after.Key), 0))
	case after.Clustering == nil || after.Inclusive:
		from = appendEntry(nil, after)
	default:
		from = append(appendEntry(nil, after), 0)
	}
	if bytes.Compare(from, s.Start) > 0 {
		s.Start = from
	}
	return s, s.End == nil || bytes.Compare(s.Start, s.End) < 0
}

// valueRead is how far the entries of one value were read.
type valueRead struct {
	key   []byte
	rows  []row.Position // that the last read named
	after *row.Position  // where it stopped among the entries; nil: at the end
	stop  row.Position   // the row that after names
}

// readValues reads the next entries of some values, which share a number of rows.
func (l *lookup) readValues(values []*valueRead, bounds storeapi.Slice, wanted int) error {
	each := min(wanted, 2*wanted/len(values)+leastEntries)
	return inParallel(len(values), func(i int) error {
		v := values[i]
		found, end, err := l.readEntries(l.entryLevel(), storeapi.ReadSpec{Token: vnodes.PartitionToken(v.key), Key: v.key,
			Slices: []storeapi.Slice{bounds}, After: v.after, RowLimit: each, ByteLimit: lookupBytes/len(values) + 1})
		v.rows, v.after = v.rows[:0], nil
		for _, e := range found {
			v.rows = append(v.rows, e.row)
		}
		if err == nil && end != nil && !end.Done {
			v.after = end
			v.stop, err = rowOfEntry(l.entries, end.Clustering)
		}
		return err
	})
}

// follow returns the rows that entries name, in any order. There are no others up to stop.
//
// The next page has to read all values again. So while the page is short, it reads on in the values that stopped first.
func (l *lookup) follow(bounds storeapi.Slice, wanted int) (rows []row.Position, stop *row.Position, err error) {
	open := make([]*valueRead, len(l.keys))
	for i, key := range l.keys {
		open[i] = &valueRead{key: key}
	}
	for pass, next := 1, open; ; pass, next = pass+1, open[:min(len(open), maxViewReads)] {
		if err := l.readValues(next, bounds, wanted); err != nil {
			return nil, nil, err
		}
		for _, v := range next {
			rows = append(rows, v.rows...)
		}
		if open = slices.DeleteFunc(open, func(v *valueRead) bool { return v.after == nil }); len(open) == 0 {
			return rows, nil, nil
		}
		slices.SortFunc(open, func(a, b *valueRead) int { return compareRows(a.stop, b.stop) })
		sure := 0
		for _, at := range rows {
			if compareRows(at, open[0].stop) <= 0 {
				sure++
			}
		}
		if sure >= wanted || len(l.keys) == 1 || pass == entryPasses || l.isLate() {
			return rows, &open[0].stop, nil
		}
	}
}

// find returns, in order, the rows that entries name. There are no others up to stop; nil is the end of the range.
func (l *lookup) find() (rows []row.Position, stop *row.Position, err error) {
	bounds, some := l.bounds()
	if !some || len(l.keys) == 0 {
		return nil, nil, nil
	}
	wanted := min(cmp.Or(l.spec.RowLimit, lookupEntries), lookupEntries)
	if rows, stop, err = l.follow(bounds, wanted); err != nil {
		return nil, nil, err
	}
	rows = slices.DeleteFunc(rows, func(at row.Position) bool {
		return stop != nil && compareRows(at, *stop) > 0 || !inSlices(l.spec.Slices, at.Clustering)
	})
	slices.SortFunc(rows, compareRows)
	rows = slices.CompactFunc(rows, func(a, b row.Position) bool { return compareRows(a, b) == 0 })
	if len(rows) > wanted {
		rows, stop = rows[:wanted], &rows[wanted-1]
	}
	return rows, stop, nil
}

// inSlices reports whether a read with some slices selects a row.
func inSlices(list []storeapi.Slice, clustering []byte) bool {
	return len(list) == 0 || slices.ContainsFunc(list, func(s storeapi.Slice) bool {
		return bytes.Compare(clustering, s.Start) >= 0 && (s.End == nil || bytes.Compare(clustering, s.End) < 0)
	})
}

// readWave adds the rows of some partitions to the page. It returns the page's stop if that has to end among them.
func (l *lookup) readWave(wave [][]row.Position) (*row.Position, error) {
	pages, held := make([][]byte, len(wave)), l.memory.Held()
	defer func() { l.memory.Release(l.memory.Held() - held) }()
	err := inParallel(len(wave), func(i int) (err error) {
		spec := specOfRows(wave[i])
		spec.ByteLimit = wavePartitionBytes
		pages[i], err = l.read(l.table, l.level, spec)
		return err
	})
	for i := 0; i < len(wave) && err == nil; i++ {
		before := l.kept
		l.most = max(l.most, len(pages[i]))
		var stop *row.Position
		stop, err = l.keepMatches(pages[i])
		if stop != nil && !isBehind(stop, lastRow(wave[i])) {
			return stop, err
		}
		l.c.stats.Stale.Add(int64(len(wave[i]) - (l.kept - before)))
		if l.kept-before < len(wave[i]) && len(l.keys) == 1 && l.snapshot == nil {
			for _, at := range wave[i] {
				l.c.nominated.add(l.index, l.keys[0], &at)
			}
		}
		if l.page.Len() >= mostLookupBytes {
			return lastRow(wave[i]), err
		}
	}
	return nil, err
}

// isBehind reports whether a read of a partition that ended at stop has passed one of its rows.
func isBehind(stop, at *row.Position) bool {
	return stop.Done || stop.Clustering != nil && !stop.Inclusive && bytes.Compare(stop.Clustering, at.Clustering) >= 0
}

// keepMatches adds the rows of one partition that have one of the values, and returns where its read stopped.
func (l *lookup) keepMatches(page []byte) (*row.Position, error) {
	var reader row.PageReader
	reader.Reset(page)
	for begun := false; ; {
		event, err := reader.Next()
		if err != nil || event == row.PageEnd {
			return reader.Stop(), err
		}
		if event != row.PageRow {
			continue
		}
		key := l.index.EntryKeyOf(l.table, reader.Key, reader.Clustering, reader.Row, l.now)
		if _, sought := slices.BinarySearchFunc(l.keys, key, bytes.Compare); !sought {
			continue
		}
		if !begun {
			l.page.Partition(reader.Token, reader.Key, reader.Header.Append(nil))
		}
		begun = true
		l.page.Row(reader.Clustering, reader.Row)
		l.kept++
	}
}

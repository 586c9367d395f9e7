package coordinator

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/budget"
	"github.com/nodedb/nodedb/vnodes/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// A read by a global index (storage.Match.Global) returns a page of a token range, as a read by a local index does:
//
//	entries  one partition of the hidden table for each value, from where the page begins
//	rows     those that the entries name, by key, a wave of partitions at a time
//	decide   a row is in the page if it has one of the values now
//
// All reads are at the request's consistency level.
const (
	// lookupEntries bounds the entries that one page follows. leastEntries are read of each value, however many there are.
	lookupEntries = 1024
	leastEntries  = 8
	// lookupBytes ends a page, and wavePartitionBytes bounds the read of one partition.
	lookupBytes        = 1 << 20
	wavePartitionBytes = 256 << 10
	// wavePartitions are read at the same time.
	wavePartitions = 2 * maxViewReads
)

// indexRead reads the entries and rows of one global index, on the caller's goroutine.
type indexRead struct {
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
}

// read waits for one page.
func (r *indexRead) read(t *schema.Table, level consistency.Level, spec storage.ReadSpec) (page []byte, err error) {
	until := r.until
	if until.IsZero() {
		until = endOf(r.ctx, time.Now(), r.c.timeouts.Load().Range)
	}
	spec.Storage, spec.Now = t.Storage, r.now
	done := make(chan struct{})
	r.c.startRead(r.ctx, &ReadRequest{Level: level, Table: t, Spec: spec, Trace: r.trace}, until, 1, func(p []byte, e error) {
		page, err = p, e
		close(done)
	})
	<-done
	if err := r.memory.Charge(int64(len(page))); err != nil {
		return nil, &Overloaded{What: "reading by a global index: " + err.Error()}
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
func (r *indexRead) readEntries(level consistency.Level, spec storage.ReadSpec) (list []entry, stop *row.Position, err error) {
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
func specOfRows(rows []row.Position) storage.ReadSpec {
	clusterings := make([][]byte, len(rows))
	for i := range rows {
		clusterings[i] = rows[i].Clustering
	}
	return storage.ReadSpec{Token: rows[0].Token, Key: rows[0].Key, Slices: rowsOf(clusterings)}
}

// lookup is one page that is being read by a global index.
type lookup struct {
	indexRead
	spec storage.ReadSpec
	keys [][]byte // of the values' entries: sorted, distinct
	page row.PageWriter
	kept int // rows in the page
}

// newLookup returns nil if a request has to scan instead: its index was dropped, or cannot serve it.
func (c *Coordinator) newLookup(ctx context.Context, r *ReadRequest, until time.Time) *lookup {
	view := c.Cluster.View()
	t := view.indexed[r.Spec.Storage]
	if t == nil || r.Spec.Key != nil || r.Spec.Reverse {
		return nil
	}
	i := slices.IndexFunc(t.Indexes, func(x *schema.Index) bool { return x.Storage == r.Spec.Match.Index })
	if i < 0 {
		return nil
	}
	l := &lookup{spec: r.Spec}
	l.indexRead = indexRead{c: c, ctx: ctx, level: r.Level, trace: r.Trace, table: t, index: t.Indexes[i], now: r.Spec.Now, until: until}
	l.entries, _ = view.Catalog.TableByStorage(l.index.Storage)
	return l
}

// readByGlobalIndex is startRead for a request with Match.Global.
func (c *Coordinator) readByGlobalIndex(ctx context.Context, r *ReadRequest, until time.Time, done func([]byte, error)) {
	scan := *r
	scan.Spec.Match = nil
	l := c.newLookup(ctx, r, until)
	if l == nil {
		c.startRead(ctx, &scan, until, 1, done)
		return
	}
	fault.Index.Take()
	c.stats.GlobalIndexes.Lookups.Add(1)
	go func() {
		page, err := l.run()
		if err != nil && !c.Cluster.View().has(l.entries.Storage) {
			c.startRead(ctx, &scan, until, 1, done)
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
		l.keys = append(l.keys, l.table.EntryKey(l.index, value))
	}
	slices.SortFunc(l.keys, bytes.Compare)
	l.keys = slices.CompactFunc(l.keys, bytes.Equal)
	span := l.c.Traces.Span(l.trace, "coordinator")
	span.Addf("Reading the entries of %d value(s) in global index %s", len(l.keys), l.index.Name)
	rows, stop, err := l.find()
	if err != nil {
		return nil, err
	}
	runs := byPartition(rows)
	span.Addf("Reading %d row(s) of %d partition(s) by primary key", len(rows), len(runs))
	l.page.Reset(nil)
	for len(runs) > 0 {
		wave := runs[:min(len(runs), wavePartitions)]
		cut, err := l.readWave(wave)
		if err != nil {
			return nil, err
		}
		if runs = runs[len(wave):]; cut == nil && len(runs) > 0 && time.Until(l.until) < l.c.timeouts.Load().Range/2 {
			cut = lastRow(wave[len(wave)-1])
		}
		if cut != nil {
			return l.page.Finish(cut), nil
		}
	}
	return l.page.Finish(stop), nil
}

func lastRow(run []row.Position) *row.Position { return &run[len(run)-1] }

// bounds returns the entries of the rows that the page may have; false: there are none.
func (l *lookup) bounds() (s storage.Slice, some bool) {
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

// find returns, in order, the rows that entries name. There are no others up to stop; nil is the end of the range.
func (l *lookup) find() (rows []row.Position, stop *row.Position, err error) {
	bounds, some := l.bounds()
	if !some || len(l.keys) == 0 {
		return nil, nil, nil
	}
	wanted := min(cmp.Or(l.spec.RowLimit, lookupEntries), lookupEntries)
	each := min(wanted, 2*wanted/len(l.keys)+leastEntries)
	found, stops := make([][]entry, len(l.keys)), make([]*row.Position, len(l.keys))
	err = inParallel(len(l.keys), func(i int) (err error) {
		found[i], stops[i], err = l.readEntries(l.level, storage.ReadSpec{Token: vnodes.PartitionToken(l.keys[i]), Key: l.keys[i],
			Slices: []storage.Slice{bounds}, RowLimit: each, ByteLimit: lookupBytes/len(l.keys) + 1})
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	for i, end := range stops {
		for _, e := range found[i] {
			rows = append(rows, e.row)
		}
		if end == nil || end.Done {
			continue
		}
		at, err := rowOfEntry(l.entries, end.Clustering)
		if err != nil {
			return nil, nil, err
		}
		if stop == nil || compareRows(at, *stop) < 0 {
			stop = &at
		}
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
func inSlices(list []storage.Slice, clustering []byte) bool {
	return len(list) == 0 || slices.ContainsFunc(list, func(s storage.Slice) bool {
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
		var stop *row.Position
		if stop, err = l.keepMatches(pages[i]); stop != nil && !stop.Done {
			return stop, err
		}
		l.c.stats.GlobalIndexes.Stale.Add(int64(len(wave[i]) - (l.kept - before)))
		if l.page.Len() >= lookupBytes {
			return lastRow(wave[i]), err
		}
	}
	return nil, err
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
		key := l.table.EntryKeyOf(l.index, reader.Key, reader.Clustering, reader.Row, l.now)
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

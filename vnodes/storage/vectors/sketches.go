package vectors

import (
	"context"
	"maps"
	"sort"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/vector/sketch"
)

const (
	// A column's sketches are kept in sectors of the ring, each read and brought up to date by itself.
	sectorBits = 7
	// sketchesIdle is how long after its last search a column makes room for others.
	sketchesIdle = 10 * time.Minute
)

// sketches are copies in memory, rounded (package sketch), of the columns of vectors that are searched. Writes don't keep them: a search reads again the partitions that
// have changed (Store.Changed).
type sketches struct {
	sync.Mutex
	most    int64 // bytes
	columns map[sketchID]*sketchedColumn
}

type sketchID struct {
	table   row.StorageID
	column  row.ColumnID
	measure sketch.Measure
	bytes   int // of a vector
}

type sketchedColumn struct {
	sketchID
	used    time.Time // under sketches
	size    atomic.Int64
	sectors [1 << sectorBits]sector
}

// sector has the vectors of a range of tokens, in no order.
type sector struct {
	turn    chan struct{} // holds one while somebody uses the rest, who may wait for the disk
	version uint64        // of the table's changes; 0: it was not read
	size    int64
	rows    []sketchedRow
	codes   []int8
}

type sketchedRow struct {
	sketch.Scale
	token           vnodes.Token
	expiry          int64
	key, clustering string
}

func sectorOf(t vnodes.Token) int { return int(uint64(t-vnodes.MinToken-1) >> (64 - sectorBits)) }

func sectorRange(i int) vnodes.Range {
	start := vnodes.MinToken + vnodes.Token(i)<<(64-sectorBits)
	if i == 1<<sectorBits-1 {
		return vnodes.Range{Start: start, End: vnodes.MaxToken}
	}
	return vnodes.Range{Start: start, End: start + 1<<(64-sectorBits)}
}

// use gives a column, and the bytes that it may grow to.
func (s *sketches) use(id sketchID) (c *sketchedColumn, most int64) {
	s.Lock()
	defer s.Unlock()
	if c = s.columns[id]; c == nil {
		c = &sketchedColumn{sketchID: id}
		for i := range c.sectors {
			c.sectors[i].turn = make(chan struct{}, 1)
		}
		s.columns[id] = c
	}
	c.used, most = time.Now(), s.most
	maps.DeleteFunc(s.columns, func(_ sketchID, other *sketchedColumn) bool { return c.used.Sub(other.used) > sketchesIdle })
	for _, other := range s.columns {
		if other != c {
			most -= other.size.Load()
		}
	}
	return c, most
}

// KeepTables forgets the vectors of the tables that no longer exist.
func (sr *Searcher) KeepTables(exists func(row.StorageID) bool) {
	s := &sr.sketches
	s.Lock()
	defer s.Unlock()
	maps.DeleteFunc(s.columns, func(id sketchID, _ *sketchedColumn) bool { return !exists(id.table) })
}

// forget drops a column that an approximate index has taken over.
func (s *sketches) forget(table row.StorageID, column row.ColumnID) {
	s.Lock()
	defer s.Unlock()
	maps.DeleteFunc(s.columns, func(id sketchID, _ *sketchedColumn) bool { return id.table == table && id.column == column })
}

func (s *sketches) bytes() (total int64) {
	s.Lock()
	defer s.Unlock()
	for _, c := range s.columns {
		total += c.size.Load()
	}
	return total
}

// refresh makes a sector show all writes that were acknowledged before. REQUIRES: its turn.
func (f *search) refresh(ctx context.Context, i int) (err error) {
	s, width := &f.column.sectors[i], sketch.Width(f.column.bytes)
	list, now, known := f.owner.store.Changed(f.column.table, s.version, rowkey.OfTokens(sectorRange(i)))
	spans := tokenRangesOf(list)
	if known && len(spans) == 0 {
		s.version = now
		return nil
	}
	if !known {
		f.column.empty(s)
		err = f.fill(ctx, s, sectorRange(i))
	}
	for at := len(s.rows) - 1; at >= 0; at-- {
		token := s.rows[at].token
		next := sort.Search(len(spans), func(j int) bool { return spans[j].End >= token })
		if next < len(spans) && spans[next].Start < token {
			last := len(s.rows) - 1
			f.column.count(s, &s.rows[at], -1)
			s.rows[at] = s.rows[last]
			copy(s.codes[at*width:], s.codes[last*width:])
			s.rows, s.codes = s.rows[:last], s.codes[:last*width]
		}
	}
	for ; len(spans) > 0 && err == nil; spans = spans[1:] {
		err = f.fill(ctx, s, spans[0])
	}
	if s.version = now; err != nil {
		f.column.empty(s)
	}
	return err
}

// tokenRangesOf returns the tokens of a list of intervals, as ascending and disjoint ranges.
func tokenRangesOf(list []rowkey.Interval) (spans []vnodes.Range) {
	for _, in := range list {
		if r, n := in.Tokens(), len(spans); n > 0 && r.Start <= spans[n-1].End {
			spans[n-1].End = r.End
		} else {
			spans = append(spans, r)
		}
	}
	return spans
}

func (c *sketchedColumn) empty(s *sector) {
	c.size.Add(-s.size)
	s.version, s.size, s.rows, s.codes = 0, 0, nil, nil
}

func (c *sketchedColumn) count(s *sector, r *sketchedRow, sign int) {
	size := int64(sign * (int(unsafe.Sizeof(*r)) + len(r.key) + len(r.clustering) + sketch.Width(c.bytes)))
	s.size += size
	c.size.Add(size)
}

// fill adds the vectors of a range.
func (f *search) fill(ctx context.Context, s *sector, span vnodes.Range) (err error) {
	for spec := (storeapi.ReadSpec{Storage: f.column.table, Range: span}); ; {
		if f.column.size.Load() > f.most {
			return errCrowded
		}
		if time.Since(f.begun) > maxSketchTime {
			return errScan
		}
		if f.page, err = f.owner.store.Scan(ctx, &spec, f.page); err != nil {
			return err
		}
		from := len(s.rows)
		spec.After, err = s.add(f.column.sketchID, f.page)
		for i := from; i < len(s.rows); i++ {
			f.column.count(s, &s.rows[i], 1)
		}
		if err != nil || spec.After == nil {
			return err
		}
	}
}

// add takes the vectors of a page, and gives a copy of where that stops.
func (s *sector) add(id sketchID, page []byte) (*row.Position, error) {
	var r row.PageReader
	codes := make([]int8, sketch.Width(id.bytes))
	for r.Reset(page); ; {
		switch event, err := r.Next(); {
		case err != nil:
			return nil, err
		case event == row.PageEnd:
			return r.Stop().Clone(), nil
		case event != row.PageRow:
			continue
		}
		if cell, ok := r.Row.Find(id.column); ok && cell.LiveAt(row.Ever) && len(cell.Value) == id.bytes {
			if scale, ok := sketch.Round(id.measure, cell.Value, codes); ok {
				s.rows, s.codes = append(s.rows, sketchedRow{scale, r.Token, cell.Expiry, string(r.Key), string(r.Clustering)}), append(s.codes, codes...)
			}
		}
	}
}

package seriesread

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sort"
	"sync"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A page of samples is copied from the columns of chunks, without making rows of them. It has no write times, headers or
// dead rows. Its bytes and its end follow from the live rows alone, however they are stored, so replicas' pages can be
// compared. Where all of a quorum show the same, so would their merge.

// tickSpan is some ticks, with both ends.
type tickSpan struct{ first, last int64 }

// samplePage is one call of ReadSamples.
type samplePage struct {
	*SeriesScan
	spec  *storeapi.ReadSpec
	page  row.PageWriter
	rows  int // in the page
	taken int // of the series

	allowance core.Allowance
	chunk     series.Chunk
	periods   []tickSpan // for each slice, the ticks whose bare keys it has
	run, last []byte     // the samples that are not in the page yet; the key of the last row
}

var samplePages = sync.Pool{New: func() any { return new(samplePage) }}

func (e Reader) ReadSamples(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	scan := storeapi.SeriesSpec{Storage: spec.Storage, Token: spec.Token, Key: spec.Key, Range: spec.Range, After: spec.After, Keys: spec.Keys}
	d := e.Series.All()[spec.Storage]
	if d == nil {
		return e.ReadSource(ctx, e.DB, spec, buf) // it was dropped
	}
	scan.MinTime, scan.MaxTime = d.Definition().TimesOf(series.Span{Start: spec.Slices[0].Start, End: spec.Slices[len(spec.Slices)-1].End})
	s, err := e.OpenSeries(ctx, &scan)
	if err != nil {
		return nil, err
	}
	p := samplePages.Get().(*samplePage)
	defer func() {
		p.chunk.Forget()
		buffers.Spoil(p.last)
		*p = samplePage{chunk: p.chunk, periods: p.periods[:0], run: buffers.Reuse(p.run), last: p.last}
		samplePages.Put(p)
	}()
	p.SeriesScan, p.spec, s.Sliced = s, spec, true
	p.page.Reset(buf)
	for _, slice := range spec.Slices {
		p.periods = append(p.periods, p.ticksOf(series.Span(slice)))
	}
	stop, err := p.walk()
	if err = errors.Join(s.failed(err), s.Close()); err != nil {
		return nil, err
	}
	return p.page.Finish(stop), nil
}

// ticksOf returns the ticks whose keys, with nothing after the time, lie in a span.
func (p *samplePage) ticksOf(in series.Span) (t tickSpan) {
	d := p.w.Def
	t.first, t.last = d.TimesOf(in)
	if p.last = d.AppendTime(p.last[:0], t.first); !in.Holds(p.last) {
		if t.first == math.MaxInt64 {
			return tickSpan{math.MaxInt64, math.MinInt64}
		}
		t.first++
	}
	if p.last = d.AppendTime(p.last[:0], t.last); !in.Reaches(p.last) && t.last > math.MinInt64 {
		t.last--
	}
	return t
}

func (p *samplePage) walk() (stop *row.Position, err error) {
	after := p.spec.After
	if p.spec.Key != nil && after != nil && after.Done {
		return nil, nil
	}
	resumed := after != nil && !after.Done && len(after.Key) > 0 && p.spec.Keys.Passes(after.Key)
	for ; resumed && p.Seek(after.Token, after.Key) || !resumed && p.NextSeries(); resumed = false {
		var in series.Span
		if resumed && after.Clustering != nil {
			if in.Start = after.Clustering; !after.Inclusive {
				in.Start = core.Behind(in.Start)
			}
		}
		if err := p.oneSeries(in); err != nil {
			return nil, err
		}
		if p.pageRoom() == 0 {
			return &row.Position{Token: p.Token, Key: bytes.Clone(p.Key), Clustering: bytes.Clone(p.last), Done: p.seriesRoom() == 0}, nil
		}
		if p.allowance.Passed++; p.spec.Key == nil && p.allowance.Spent(p.spec, 0) {
			return &row.Position{Token: p.Token, Key: bytes.Clone(p.Key), Done: true}, nil
		}
	}
	return nil, nil
}

// pageRoom is how many more samples the page takes.
func (p *samplePage) pageRoom() int {
	left := cmp.Or(p.spec.ByteLimit, storeapi.DefaultByteLimit) - p.page.Len() - len(p.run)
	if p.rows == 0 {
		left = max(left, 1)
	}
	return min(max(0, left+row.SampleBytes-1)/row.SampleBytes, cmp.Or(p.spec.RowLimit, math.MaxInt)-p.rows)
}

func (p *samplePage) seriesRoom() int { return cmp.Or(p.spec.PartitionRows, math.MaxInt) - p.taken }

func (p *samplePage) room() int { return min(p.pageRoom(), p.seriesRoom()) }

func (p *samplePage) oneSeries(in series.Span) (err error) {
	p.page.Partition(p.Token, p.Key, nil)
	p.begun, p.taken = true, 0
	from := p.ticksOf(in).first
	p.w.BeginRows(in, false, false)
	for err == nil && p.room() > 0 && p.NextPiece() {
		if p.Piece.Chunk == nil {
			p.addRows(p.Piece.Rows, in)
		} else {
			err = p.addChunk(in, from)
		}
	}
	p.endRun()
	return err
}

func (p *samplePage) endRun() {
	p.page.Samples(p.run)
	p.run = p.run[:0]
}

// addChunk adds the wanted rows of the scan's chunk that lie in a span, which begins with a tick.
func (p *samplePage) addChunk(in series.Span, from int64) error {
	c := &p.chunk
	if err := c.Open(p.Piece.Chunk); err != nil {
		return err
	}
	if suffix, same := c.Suffix(); !same || len(suffix) > 0 || c.Irregular > 0 || !c.HasOnly(p.spec.Samples) {
		rows, _, err := c.AppendRows(nil, nil, 0, c.Rows, p.Floor)
		p.addRows(rows, in)
		return err
	}
	i := sort.Search(len(p.periods), func(i int) bool { return p.periods[i].last >= c.MinTime })
	for ; i < len(p.periods) && p.periods[i].first <= c.MaxTime && p.room() > 0; i++ {
		first, end, err := c.Between(max(from, p.periods[i].first), p.periods[i].last)
		if end = min(end, first+p.room()); err == nil && first < end {
			err = p.addColumns(first, end)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addColumns adds the rows [from, to) of the open chunk.
func (p *samplePage) addColumns(from, to int) error {
	ticks, err := p.chunk.Times()
	if err != nil {
		return err
	}
	values, err := p.chunk.Column(p.spec.Samples)
	if err != nil {
		return err
	}
	run := slices.Grow(p.run, (to-from)*row.SampleBytes)
	for i := from; i < to; i++ {
		run = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(run, uint64(ticks[i])), uint64(values.Words[i]))
	}
	p.run, p.last = run, p.w.Def.AppendTime(p.last[:0], ticks[to-1])
	p.rows, p.taken = p.rows+to-from, p.taken+to-from
	return nil
}

func (p *samplePage) addRows(rows []row.Entry, in series.Span) {
	wanted, d := p.spec.Slices, p.w.Def
	for _, e := range rows {
		if len(wanted) > 0 && !series.Span(wanted[0]).Reaches(e.Clustering) {
			wanted = wanted[sort.Search(len(wanted), func(i int) bool { return series.Span(wanted[i]).Reaches(e.Clustering) }):]
		}
		if len(wanted) == 0 || p.room() == 0 {
			return
		}
		if !series.Span(wanted[0]).Holds(e.Clustering) || !in.Holds(e.Clustering) || !row.View(e.Fragment).LiveAt(p.spec.Now) {
			continue
		}
		tick := d.TimeAt(e.Clustering)
		p.last = d.AppendTime(p.last[:0], tick)
		if value := onlyValue(e.Fragment, p.spec.Samples); value != nil && len(e.Clustering) == len(p.last) {
			p.run = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(p.run, uint64(tick)), binary.BigEndian.Uint64(value))
		} else {
			p.endRun()
			p.page.Row(e.Clustering, e.Fragment)
			p.last = append(p.last[:0], e.Clustering...)
		}
		p.rows, p.taken = p.rows+1, p.taken+1
	}
}

// onlyValue returns the eight bytes in a column, if no other has a live cell but the row's marker. Otherwise it returns nil.
func onlyValue(v row.View, column row.ColumnID) (value []byte) {
	x := v.Index()
	for i := range x.Len() {
		switch c := x.At(i); {
		case c.Kind != row.Live || c.Column == row.Marker:
		case c.Column == column && len(c.Value) == 8:
			value = c.Value
		default:
			return nil
		}
	}
	return value
}

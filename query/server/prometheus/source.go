package prometheus

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/util/annotations"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	// seriesBytes is charged for each series, beside its labels: for what the source and the engine keep of it.
	seriesBytes = 384
	// labelCopies is how often a series' labels are charged, since the engine makes others from them.
	labelCopies = 2
	// readSampleBytes is charged for each sample that is read: a sample, in a slice that grows.
	readSampleBytes = 24
	// histogramCopies is charged for each byte of a stored histogram, where a bucket may have one byte and not eight.
	histogramCopies = 10
)

// source is the storage of one query, as Prometheus' engine sees it. It reads each selector once, and whole.
type source struct {
	storage.LabelQuerier // nil: the engine asks for no labels

	*call
	expr            parser.Expr
	selected        map[string][]*series // by selection
	series, samples int                  // read so far
	longestLabel    int                  // no label value that the query begins with has more bytes
	estimated       int                  // bytes charged by chargeEstimates

	consumers      []parser.Node // see consumersOf
	asked, charged int           // selectors that the engine has asked for in this run of the query, and in any
}

// Querier implements storage.Queryable. The period of each selector comes with its hints.
func (s *source) Querier(_, _ int64) (storage.Querier, error) { return s, nil }

// Close implements storage.Querier.
func (s *source) Close() error { return nil }

// Select implements storage.Querier. Series are always sorted, so that sums don't depend on tokens.
func (s *source) Select(ctx context.Context, _ bool, hints *storage.SelectHints, matchers ...*labels.Matcher) storage.SeriesSet {
	name := fmt.Sprint(hints.Start, hints.End, matchers)
	list, repeated := s.selected[name]
	if !repeated {
		var err error
		if list, err = s.read(ctx, selection{matchers: matchers, start: hints.Start, end: hints.End}); err != nil {
			return storage.ErrSeriesSet(err)
		}
		s.selected[name] = list
	}
	if err := s.chargeUse(list, hints, repeated); err != nil {
		return storage.ErrSeriesSet(err)
	}
	return &seriesSet{rest: list}
}

// chargeUse charges for what the engine makes of a selector's series, unless an earlier run of the query has.
func (s *source) chargeUse(list []*series, hints *storage.SelectHints, repeated bool) error {
	if s.asked++; s.asked <= s.charged || s.asked > len(s.consumers) {
		return nil
	}
	s.charged = s.asked
	windows := windowsOfSample(float64(hints.Range), float64(hints.End-hints.Start-hints.Range), float64(hints.Step))
	for _, one := range list {
		if err := checkVisits(float64(len(one.samples)) * windows); err != nil {
			return err
		}
	}
	bytes := emptyRoom(s.consumers[s.asked-1], list, hints)
	if repeated {
		bytes += seriesBytes * len(list)
	}
	return cmp.Or(s.memory.Charge(bytes), s.chargeEstimates())
}

func (s *source) read(ctx context.Context, what selection) (list []*series, err error) {
	floats, badFloats := s.column(valueColumn, types.Double)
	histograms, badHistograms := s.column(histogramColumn, types.Blob)
	if err = cmp.Or(badFloats, badHistograms); err != nil {
		return nil, err
	}
	var builder labels.ScratchBuilder
	err = s.scan(ctx, what, func(p *point) error {
		if p.first {
			if s.series++; s.series > MaxSeries {
				return tooManySeries()
			}
			if err := s.memory.Charge(seriesBytes + labelCopies*len(p.key)); err != nil {
				return err
			}
			list = append(list, &series{labels: labelsOf(&builder, p.key)})
			s.longestLabel = max(s.longestLabel, len(p.key))
		}
		return s.add(list[len(list)-1], p, floats, histograms)
	})
	if err != nil {
		return nil, err
	}
	for _, one := range list {
		one.order(s.table.Table.Clustering[0].Desc)
	}
	slices.SortFunc(list, func(a, b *series) int { return labels.Compare(a.labels, b.labels) })
	return list, nil
}

// chargeEstimates charges for what the query may make of the series read so far, and of one that it creates.
func (s *source) chargeEstimates() error {
	each, _ := addedLabelBytes(s.expr, float64(s.longestLabel))
	more := max(0, capped(float64(s.series+1)*each+s.rankingBytes(each > 0))-s.estimated)
	s.estimated += more
	return s.memory.Charge(more)
}

func tooManySeries() error {
	return wire.Errorf(wire.CodeInvalid, "the query selects more than the limit of %d series; narrow its selectors", MaxSeries)
}

// add appends a point's sample. If both a float and a histogram were written for its time, the later write counts.
func (s *source) add(to *series, p *point, floats, histograms *schema.Column) error {
	if s.samples++; s.samples > MaxSamples {
		return tooManySamples()
	}
	number, isNumber := p.value(floats)
	stored, isHistogram := p.value(histograms)
	switch {
	case isHistogram && (!isNumber || stored.Timestamp > number.Timestamp):
		if err := s.memory.Charge(seriesBytes + histogramCopies*len(stored.Value)); err != nil {
			return err
		}
		h, _, err := decodeHistogram(stored.Value)
		if err != nil {
			return fmt.Errorf("the histogram of %s at %d: %w", to.labels, p.at, err)
		}
		if to.histograms == nil {
			to.histograms = map[int64]*histogram.FloatHistogram{}
		}
		to.samples, to.histograms[p.at] = append(to.samples, sample{at: p.at}), h
	case isNumber && len(number.Value) == 8:
		to.samples = append(to.samples, sample{p.at, math.Float64frombits(uint64(types.Int64(number.Value)))})
	}
	return s.memory.Charge(readSampleBytes)
}

type sample struct {
	at    int64
	value float64
}

// series implements storage.Series.
type series struct {
	labels     labels.Labels
	samples    []sample                            // one for each histogram too
	histograms map[int64]*histogram.FloatHistogram // by time
}

// order makes the times ascend strictly. A table with a finer unit may have several points in a millisecond, of which
// the first is kept.
func (s *series) order(descending bool) {
	if descending {
		slices.Reverse(s.samples)
	}
	s.samples = slices.CompactFunc(s.samples, func(a, b sample) bool { return a.at == b.at })
}

func (s *series) Labels() labels.Labels { return s.labels }

func (s *series) Iterator(reuse chunkenc.Iterator) chunkenc.Iterator {
	it, ok := reuse.(*iterator)
	if !ok {
		it = new(iterator)
	}
	*it = iterator{series: s, i: -1}
	return it
}

// iterator implements chunkenc.Iterator. All its histograms have float counts.
type iterator struct {
	*series
	i int
}

func (it *iterator) kind() chunkenc.ValueType {
	switch {
	case it.i >= len(it.samples):
		return chunkenc.ValNone
	case it.histograms != nil && it.histograms[it.AtT()] != nil:
		return chunkenc.ValFloatHistogram
	}
	return chunkenc.ValFloat
}

func (it *iterator) Next() chunkenc.ValueType {
	it.i = min(it.i+1, len(it.samples))
	return it.kind()
}

// millis is a time. By this name, go vet doesn't take Seek for a mistyped io.Seeker.
type millis = int64

func (it *iterator) Seek(at millis) chunkenc.ValueType {
	it.i = max(it.i, 0)
	skipped, _ := slices.BinarySearchFunc(it.samples[it.i:], at, func(s sample, at int64) int { return cmp.Compare(s.at, at) })
	it.i += skipped
	return it.kind()
}

func (it *iterator) At() (int64, float64) { return it.AtT(), it.samples[it.i].value }
func (it *iterator) AtT() int64           { return it.samples[it.i].at }
func (it *iterator) AtST() int64          { return 0 }
func (it *iterator) Err() error           { return nil }

func (it *iterator) AtHistogram(*histogram.Histogram) (int64, *histogram.Histogram) {
	panic("prometheus: an integer histogram was requested of an iterator that announced none")
}

// AtFloatHistogram returns a copy, since the engine changes it.
func (it *iterator) AtFloatHistogram(reuse *histogram.FloatHistogram) (int64, *histogram.FloatHistogram) {
	if reuse == nil {
		reuse = new(histogram.FloatHistogram)
	}
	it.histograms[it.AtT()].CopyTo(reuse)
	return it.AtT(), reuse
}

// seriesSet implements storage.SeriesSet.
type seriesSet struct {
	current *series
	rest    []*series
}

func (s *seriesSet) Next() bool {
	if len(s.rest) == 0 {
		return false
	}
	s.current, s.rest = s.rest[0], s.rest[1:]
	return true
}

func (s *seriesSet) At() storage.Series                { return s.current }
func (s *seriesSet) Err() error                        { return nil }
func (s *seriesSet) Warnings() annotations.Annotations { return nil }

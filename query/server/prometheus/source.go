package prometheus

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/util/annotations"

	"github.com/nodedb/nodedb/query/wire"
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

// source is the storage of one query, as Prometheus' engine sees it. It reads the first samples of all series of
// a selector at once. The others are read while the engine goes through them, so their number takes no memory.
type source struct {
	storage.LabelQuerier // nil: the engine asks for no labels

	*call
	expr            parser.Expr
	lookback        time.Duration
	ctx             context.Context      // of the engine's present run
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
	what := s.selectionOf(hints, matchers)
	name := fmt.Sprint(what.start, what.end, what.step, what.width, matchers)
	s.ctx = ctx
	list, repeated := s.selected[name]
	if !repeated {
		var err error
		if list, err = s.read(what); err != nil {
			return storage.ErrSeriesSet(err)
		}
		s.selected[name] = list
	}
	if err := s.chargeUse(list, hints, repeated); err != nil {
		return storage.ErrSeriesSet(err)
	}
	set := &seriesSet{rest: list, use: use{windows: windowsOf(hints)}}
	if !movesSteps(s.expr) {
		set.thinner = thinnerOf(hints)
	}
	return set
}

// selectionOf leaves out the samples between the steps, if those are far apart and the hints say where they are.
func (s *source) selectionOf(hints *storage.SelectHints, matchers []*labels.Matcher) selection {
	what := selection{matchers: matchers, start: hints.Start, end: hints.End}
	width := cmp.Or(hints.Range, s.lookback.Milliseconds())
	if hints.Step > 2*width && hints.Step > 2*time.Second.Milliseconds() && !movesSteps(s.expr) {
		what.origin, what.step, what.width = hints.Start, hints.Step, width
	}
	return what
}

// movesSteps reports whether some selector is evaluated at other times than the query's steps, apart from an offset, or
// looks beyond its range.
func movesSteps(node parser.Node) bool {
	switch n := node.(type) {
	case *parser.SubqueryExpr:
		return true
	case *parser.VectorSelector:
		return n.Timestamp != nil || n.StartOrEnd != 0 || n.Anchored || n.Smoothed
	}
	for child := range parser.ChildrenIter(node) {
		if movesSteps(child) {
			return true
		}
	}
	return false
}

func windowsOf(hints *storage.SelectHints) float64 {
	return windowsOfSample(float64(hints.Range), float64(hints.End-hints.Start-hints.Range), float64(hints.Step))
}

// chargeUse charges for what the engine makes of a selector's series, unless an earlier run of the query has.
func (s *source) chargeUse(list []*series, hints *storage.SelectHints, repeated bool) error {
	if s.asked++; s.asked <= s.charged || s.asked > len(s.consumers) {
		return nil
	}
	s.charged = s.asked
	bytes := emptyRoom(s.consumers[s.asked-1], list, hints)
	if repeated {
		bytes += seriesBytes * len(list)
	}
	return cmp.Or(s.memory.Charge(bytes), s.chargeEstimates())
}

// read returns the series of a selection, each with its first samples.
func (s *source) read(what selection) (list []*series, err error) {
	from := &reader{source: s, what: what}
	var badFloats, badHistograms error
	from.what.floats, badFloats = s.column(valueColumn, types.Double)
	from.histograms, badHistograms = s.column(histogramColumn, types.Blob)
	if err = cmp.Or(badFloats, badHistograms); err != nil {
		return nil, err
	}
	var builder labels.ScratchBuilder
	what.most, what.floats = firstSamples, from.what.floats
	room := 0 // for samples of the last series
	err = s.scan(s.ctx, what, func(p *point) error {
		if p.first {
			if s.series++; s.series > MaxSeries {
				return tooManySeries()
			}
			if err := s.memory.Charge(seriesBytes + labelCopies*len(p.key)); err != nil {
				return err
			}
			list, room = append(list, &series{labels: labelsOf(&builder, p.key), from: from}), firstSamples
			if int64(s.samples)*readSampleBytes > s.memory.Limit()/4 {
				room = fewSamples
			}
			s.longestLabel = max(s.longestLabel, len(p.key))
		}
		if room == 0 {
			return nil
		}
		p.cut(room)
		if s.samples += p.count(); s.samples > MaxSamples {
			return tooManySamples()
		}
		one := list[len(list)-1]
		if room -= p.count(); room == 0 {
			one.key, one.next = slices.Clone(p.key), p.at+1
		}
		return from.add(&one.batch, p, s.memory.Charge)
	})
	if err != nil {
		return nil, err
	}
	for _, one := range list {
		if desc := s.table.Table.Clustering[0].Desc; desc && one.key != nil { // these are its last samples
			one.batch, one.next = batch{}, what.start
		} else {
			one.order(desc)
		}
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

// seriesSet implements storage.SeriesSet.
type seriesSet struct {
	current *series
	rest    []*series
	use
}

func (s *seriesSet) Next() bool {
	if len(s.rest) == 0 {
		return false
	}
	s.current, s.rest = s.rest[0], s.rest[1:]
	return true
}

func (s *seriesSet) At() storage.Series                { return usedSeries{s.current, s.use} }
func (s *seriesSet) Err() error                        { return nil }
func (s *seriesSet) Warnings() annotations.Annotations { return nil }

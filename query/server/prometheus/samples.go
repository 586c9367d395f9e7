package prometheus

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// How many samples of one series are read together with other series, and then by each request for it alone.
var (
	firstSamples = sizes.Vary("prometheus.firstSamples", 2048, 1)
	laterSamples = sizes.Vary("prometheus.laterSamples", 16384, 2)
	// fewSamples are kept of the first ones, once those of other series take a quarter of the request's memory.
	fewSamples = min(64, firstSamples)
)

type sample struct {
	at    int64
	value float64
}

// batch is consecutive samples of a series.
type batch struct {
	samples    []sample                            // one for each histogram too
	histograms map[int64]*histogram.FloatHistogram // by time
}

// order makes the times ascend strictly. A table with a finer unit may have several points in a millisecond, of which
// the first is kept.
func (b *batch) order(descending bool) {
	if descending {
		slices.Reverse(b.samples)
	}
	b.samples = slices.CompactFunc(b.samples, func(a, b sample) bool { return a.at == b.at })
}

// reader reads the samples of one selection.
type reader struct {
	*source
	what       selection
	histograms *schema.Column
}

// add appends a point's sample. If both a float and a histogram were written for its time, the later write counts.
func (r *reader) add(to *batch, p *point, charge func(bytes int) error) error {
	if p.samples != nil {
		to.samples = slices.Grow(to.samples, p.count())
		for rest := p.samples; len(rest) >= row.SampleBytes; rest = rest[row.SampleBytes:] {
			at, bits := binary.LittleEndian.Uint64(rest), binary.LittleEndian.Uint64(rest[8:])
			to.samples = append(to.samples, sample{int64(at), math.Float64frombits(bits)})
		}
		return charge(p.count() * readSampleBytes)
	}
	number, isNumber := p.value(r.what.floats)
	stored, isHistogram := p.value(r.histograms)
	switch {
	case isHistogram && (!isNumber || stored.Timestamp > number.Timestamp):
		if err := charge(seriesBytes + histogramCopies*len(stored.Value)); err != nil {
			return err
		}
		h, _, err := decodeHistogram(stored.Value)
		if err != nil {
			return fmt.Errorf("the histogram of %s at %d: %w", labelsOf(new(labels.ScratchBuilder), p.key), p.at, err)
		}
		if to.histograms == nil {
			to.histograms = map[int64]*histogram.FloatHistogram{}
		}
		to.samples, to.histograms[p.at] = append(to.samples, sample{at: p.at}), h
	case isNumber && len(number.Value) == 8:
		to.samples = append(to.samples, sample{p.at, math.Float64frombits(uint64(types.Int64(number.Value)))})
	}
	return charge(readSampleBytes)
}

// series is a series with its first samples.
type series struct {
	labels labels.Labels
	batch
	from *reader
	key  []byte // nil: it has no more samples
	next int64  // the time from which on they are not read yet
}

// usedSeries implements storage.Series for one selector.
type usedSeries struct {
	*series
	use
}

// use is how the engine goes through a selector's samples.
type use struct {
	windows float64  // of a function, that have the same sample
	thinner *thinner // nil: it requires all
}

func (s usedSeries) Labels() labels.Labels { return s.labels }

func (s usedSeries) Iterator(reuse chunkenc.Iterator) chunkenc.Iterator {
	it, ok := reuse.(*iterator)
	if !ok {
		it = new(iterator)
	}
	*it = iterator{series: *s.series, use: s.use, i: -1, room: it.room, charged: it.charged}
	if it.visit(); it.thinner.pays(it.batch) {
		it.room = append(it.room[:0], it.samples...) // other selectors share the first samples
		it.samples = it.thinner.thin(it.room)
	}
	return it
}

// iterator implements chunkenc.Iterator. All its histograms have float counts.
type iterator struct {
	series // a copy, whose batch is replaced
	use
	i   int
	err error

	visits  float64
	room    []sample // for later batches
	charged int      // bytes of the largest of them
}

// visit counts the samples of a new batch.
func (it *iterator) visit() {
	it.visits += float64(len(it.samples)) * it.windows
	if it.err = cmp.Or(it.err, checkVisits(it.visits)); it.err != nil {
		it.samples, it.key = nil, nil
	}
}

// readFrom replaces the batch by the next one that has no sample before a time.
func (it *iterator) readFrom(at int64) {
	what, points, bytes := it.from.what, 0, 0
	what.key, what.start, what.most = it.key, max(at, it.next), laterSamples
	charge := func(more int) error {
		bytes += more
		more, it.charged = max(0, bytes-it.charged), max(it.charged, bytes)
		return it.from.memory.Charge(more)
	}
	it.batch, it.i = batch{samples: it.room[:0]}, 0
	it.err = it.from.scan(it.from.ctx, what, func(p *point) error {
		points, it.next = points+p.count(), p.at+1
		return it.from.add(&it.batch, p, charge)
	})
	if it.room = it.samples; points < laterSamples {
		it.key = nil
	}
	it.order(false)
	if it.visit(); it.thinner.pays(it.batch) {
		it.samples = it.thinner.thin(it.samples)
	}
}

// settle reads on until the iterator stands on a sample or at the end, and returns which.
func (it *iterator) settle(from int64) chunkenc.ValueType {
	it.from.visited(1 + it.windows)
	for it.i >= len(it.samples) && it.key != nil {
		it.readFrom(from)
	}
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
	return it.settle(math.MinInt64)
}

// millis is a time. By this name, go vet doesn't take Seek for a mistyped io.Seeker.
type millis = int64

func (it *iterator) Seek(at millis) chunkenc.ValueType {
	it.i = max(it.i, 0)
	skipped, _ := slices.BinarySearchFunc(it.samples[it.i:], at, func(s sample, at int64) int { return cmp.Compare(s.at, at) })
	it.i += skipped
	return it.settle(at)
}

func (it *iterator) At() (int64, float64) { return it.AtT(), it.samples[it.i].value }
func (it *iterator) AtT() int64           { return it.samples[it.i].at }
func (it *iterator) AtST() int64          { return 0 }
func (it *iterator) Err() error           { return it.err }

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

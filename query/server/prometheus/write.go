package prometheus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/prompb"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/server/ingest"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// The fields of remote write 1.0's messages that are read. Others are skipped, as protobuf requires.
const (
	requestSeries   = 1<<3 | sized
	requestMetadata = 3<<3 | sized
	requestSeriesV2 = 5<<3 | sized // in the message of version 2.0, which would otherwise pass for an empty one

	seriesLabel     = 1<<3 | sized
	seriesSample    = 2<<3 | sized
	seriesExemplar  = 3<<3 | sized
	seriesHistogram = 4<<3 | sized

	labelName  = 1<<3 | sized
	labelValue = 2<<3 | sized

	sampleValue = 1<<3 | fixed64
	sampleTime  = 2<<3 | varint

	metadataType = 1<<3 | varint
	metadataName = 2<<3 | sized
	metadataHelp = 4<<3 | sized
	metadataUnit = 5<<3 | sized
)

// The tags of the metadata table, beside the metric's name.
const (
	typeTag = "type"
	unitTag = "unit"
)

// metadataStep is the time between two points of a metric's metadata. Senders repeat it every minute, and overwrite the
// same point.
const metadataStep = time.Hour

var (
	errExemplars = errors.New("exemplars are not stored; set send_exemplars to false")
	errUnnamed   = errors.New("a series has no label " + model.MetricNameLabel)
	errLabelName = errors.New("a label has an empty name")
)

// Target is where a remote write goes. An empty keyspace stands for DefaultKeyspace.
func Target(keyspace string, level consistency.Level) ingest.Target {
	return ingest.Target{Keyspace: cmp.Or(keyspace, DefaultKeyspace), Table: samplesTable, Level: level, Unit: time.Millisecond}
}

// Write adds the body of a remote write to w, which rejects bad series and samples one by one. After an error the
// caller must not commit. An error is ErrTooLarge, or has a status by ingest.Status.
func Write(ctx context.Context, w *ingest.Writer, body []byte) error {
	memory := budget.NewMeter(ctx, nil)
	defer memory.Reset()
	message, err := decompress(body, memory)
	if err != nil {
		return err
	}
	r := receiver{w: w, memory: memory}
	r.value[0] = ingest.Field{Name: []byte(valueColumn), Kind: ingest.Float}
	for f := (fields{rest: message, failed: &r.failed}); f.next(); {
		switch f.tag {
		case requestSeries:
			r.series(f.inner())
		case requestMetadata:
			r.metadata(f.inner())
		case requestSeriesV2:
			return malformed("WriteRequest", errors.New("it is a message of remote write 2.0; send version 1.0"))
		}
		r.failed = cmp.Or(r.failed, ctx.Err())
	}
	return r.failed
}

// receiver is the state of one Write.
type receiver struct {
	w      *ingest.Writer
	memory *budget.Meter
	failed error // ends the request
	tags   []ingest.Tag
	value  [1]ingest.Field
}

// check rejects a point if there is an error.
func (r *receiver) check(err error) {
	switch {
	case err == nil:
	case ingest.Fatal(err):
		r.failed = err
	case r.w.Explains() && r.metric() != nil:
		r.w.Reject(1, fmt.Errorf("%.100q: %w", r.metric(), err))
	default:
		r.w.Reject(1, err)
	}
}

// metric is the name of the current series, or nil.
func (r *receiver) metric() []byte {
	i := slices.IndexFunc(r.tags, func(t ingest.Tag) bool { return string(t.Name) == model.MetricNameLabel })
	if i < 0 {
		return nil
	}
	return r.tags[i].Value
}

// open returns the series of the current tags in a table.
func (r *receiver) open(table string) (*ingest.Table, ingest.Series, error) {
	switch {
	case r.metric() == nil && len(r.tags) <= ingest.MaxTags:
		return nil, 0, errUnnamed
	case slices.ContainsFunc(r.tags, func(t ingest.Tag) bool { return len(t.Name) == 0 }):
		return nil, 0, errLabelName
	}
	t, err := r.w.Table([]byte(table))
	if err != nil {
		return nil, 0, err
	}
	s, err := t.Series(r.tags)
	return t, s, err
}

// tag adds a tag to the current series. To Prometheus, a label with the empty value doesn't exist.
func (r *receiver) tag(name, value []byte) {
	if len(value) > 0 && len(r.tags) <= ingest.MaxTags { // one too many is enough to be rejected
		r.tags = append(r.tags, ingest.Tag{Name: name, Value: value})
	}
}

func (r *receiver) label(f fields) {
	var name, value []byte
	for f.next() {
		switch f.tag {
		case labelName:
			name = f.bytes
		case labelValue:
			value = f.bytes
		}
	}
	r.tag(name, value)
}

// series adds a TimeSeries message, whose fields may have any order.
func (r *receiver) series(message fields) {
	r.tags = r.tags[:0]
	for f := message; f.next(); {
		if f.tag == seriesLabel {
			r.label(f.inner())
		}
	}
	table, series, refusal := r.open(samplesTable)
	if ingest.Fatal(refusal) {
		r.failed = refusal
	}
	for f := message; f.next(); {
		switch {
		case f.tag == seriesExemplar:
			r.w.Reject(1, errExemplars)
		case f.tag != seriesSample && f.tag != seriesHistogram:
		case refusal != nil:
			r.check(refusal)
		case f.tag == seriesSample:
			r.check(r.sample(table, series, f.inner()))
		default:
			r.check(r.histogram(table, series, f.bytes))
		}
	}
}

func (r *receiver) sample(t *ingest.Table, s ingest.Series, f fields) error {
	var at int64
	for r.value[0].Bits = 0; f.next(); {
		switch f.tag {
		case sampleValue:
			r.value[0].Bits = f.number // never a float here, so that a staleness mark keeps its bits
		case sampleTime:
			at = int64(f.number)
		}
	}
	return t.Add(s, at, r.value[:])
}

func (r *receiver) histogram(t *ingest.Table, s ingest.Series, message []byte) error {
	defer r.memory.ReleaseTo(r.memory.Used())
	if err := r.memory.Charge(2 * histogramCopies * min(len(message), ingest.MaxPointBytes)); err != nil {
		r.failed = ingest.MemoryError(err)
		return nil
	}
	_, at, err := decodeHistogram(message)
	if err != nil {
		return fmt.Errorf("invalid native histogram: %w", err)
	}
	return t.Add(s, at, []ingest.Field{{Name: []byte(histogramColumn), Kind: ingest.Blob, Text: message}})
}

// metadata adds a MetricMetadata message.
func (r *receiver) metadata(f fields) {
	var name, help, unit []byte
	kind := prompb.MetricMetadata_UNKNOWN
	for f.next() {
		switch f.tag {
		case metadataType:
			kind = prompb.MetricMetadata_MetricType(f.number)
		case metadataName:
			name = f.bytes
		case metadataHelp:
			help = f.bytes
		case metadataUnit:
			unit = f.bytes
		}
	}
	r.tags = r.tags[:0]
	r.tag([]byte(model.MetricNameLabel), name)
	r.tag([]byte(typeTag), []byte(strings.ToLower(kind.String())))
	r.tag([]byte(unitTag), unit)
	table, series, err := r.open(metadataTable)
	if err == nil {
		at := time.Now().Truncate(metadataStep).UnixMilli()
		err = table.Add(series, at, []ingest.Field{{Name: []byte(helpColumn), Kind: ingest.Text, Text: help}})
	}
	r.check(err)
}

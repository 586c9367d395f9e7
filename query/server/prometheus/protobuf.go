package prometheus

import (
	"errors"
	"fmt"

	"github.com/klauspost/compress/snappy"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/prompb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/nodedb/nodedb/query/server/ingest"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// MaxWriteBytes bounds a remote write's body, before and after decompression.
const MaxWriteBytes = 32 << 20

// ErrTooLarge is the error of a body beyond MaxWriteBytes.
var ErrTooLarge = fmt.Errorf("the request has more than %d MiB, and nothing was written; lower max_samples_per_send",
	MaxWriteBytes>>20)

// maxExpansion is more than Snappy can achieve: three bytes copy at most 64.
const maxExpansion = 32

// decompress checks the length that a body announces before it allocates.
func decompress(body []byte, memory *budget.Meter) ([]byte, error) {
	size, err := snappy.DecodedLen(body)
	switch {
	case err != nil:
		return nil, malformed("Snappy block", err)
	case size > MaxWriteBytes:
		return nil, ErrTooLarge
	case size > maxExpansion*len(body):
		return nil, malformed("Snappy block", fmt.Errorf("%d bytes cannot expand to %d", len(body), size))
	}
	if err := memory.Charge(size); err != nil {
		return nil, ingest.MemoryError(err)
	}
	message, err := snappy.Decode(nil, body)
	if err != nil {
		return nil, malformed("Snappy block", err)
	}
	return message, nil
}

func malformed(what string, why error) error {
	return unprocessable(fmt.Errorf("the body is not a valid %s, and nothing was written: %w", what, why))
}

// fields reads a protobuf message in place. The generated code would allocate for each label, and up to a hundred times
// a message's size for empty ones.
type fields struct {
	rest   []byte
	failed *error // shared with the messages inside and around this one

	tag    uint64 // of the current field: its number and wire type
	number uint64 // its value, unless it has a length
	bytes  []byte // its value, if it has a length
}

// The wire types, to be added to a field's number shifted left by three.
const (
	varint  = uint64(protowire.VarintType)
	fixed64 = uint64(protowire.Fixed64Type)
	sized   = uint64(protowire.BytesType)
)

// next moves to the next field. It returns false at the end, and after an error anywhere in the request.
func (f *fields) next() bool {
	if len(f.rest) == 0 || *f.failed != nil {
		return false
	}
	field, kind, head := protowire.ConsumeTag(f.rest)
	n := head
	if head > 0 {
		switch value := f.rest[head:]; kind {
		case protowire.VarintType:
			f.number, n = protowire.ConsumeVarint(value)
		case protowire.Fixed64Type:
			f.number, n = protowire.ConsumeFixed64(value)
		case protowire.BytesType:
			f.bytes, n = protowire.ConsumeBytes(value)
		default:
			n = protowire.ConsumeFieldValue(field, kind, value)
		}
	}
	if n < 0 {
		*f.failed = malformed("WriteRequest", protowire.ParseError(n))
		return false
	}
	f.tag, f.rest = protowire.EncodeTag(field, kind), f.rest[head+n:]
	return true
}

// inner returns a reader of the message in the current field.
func (f *fields) inner() fields { return fields{rest: f.bytes, failed: f.failed} }

// decodeHistogram decodes and checks a Histogram message.
func decodeHistogram(message []byte) (h *histogram.FloatHistogram, at int64, err error) {
	if len(message) > ingest.MaxPointBytes {
		return nil, 0, errors.New("a native histogram is larger than 1 MiB")
	}
	var sent prompb.Histogram
	if err := sent.Unmarshal(message); err != nil {
		return nil, 0, err
	}
	h = sent.ToFloatHistogram()
	if h.CounterResetHint != histogram.GaugeType { // the sender's hint is about a predecessor that may not have arrived
		h.CounterResetHint = histogram.UnknownCounterReset
	}
	return h, sent.Timestamp, h.Validate()
}

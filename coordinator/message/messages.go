// Package message has the requests that coordinators send to replicas, their replies, and the codecs of both. It also
// classifies a replica's errors. An envelope is positional MessagePack, whose fields only grow at the end.
//
// Every encoder passes the bytes to a callback, which must copy what it keeps: the buffer returns to a pool.
// Start reading at WriteMessage.
package message

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/vector/sketch"
)

// messageVersion begins every envelope. Fields are positional and only grow at the end.
const messageVersion = 1

// Fence carries the epochs a request was sent under. A replica that has not applied Needs waits for it; one whose ring is newer than
// Ring looks whether the request still went to the right owners.
type Fence struct {
	Needs uint64 // newest metadata entry the request depends on: its tables' and the ring's
	Ring  uint64 // entry that last changed the ring the coordinator used
	Clock int64  // coordinator's hybrid clock, µs
}

// WriteMessage is VerbWrite's body: [version, needs, ring, clock, repair, mutations…, background].
type WriteMessage struct {
	Fence
	Mutations [][]byte // row.Mutation bytes
	// Decoded is what Mutations would be decoded to, of a message to this node's own replica, instead of them; it doesn't travel. They have been checked, and
	// are the replica's until done.
	Decoded []row.Mutation
	// Points is the same for VerbPoints, which has this envelope with the bytes of batches as its Mutations.
	Points []series.Batch
	// Trace takes the steps on this node's own replica; it doesn't travel (rpc.Call.Trace does).
	Trace *trace.Span
	// Repair says that the mutations complete a read or a stream: owners only, no further checks of timestamps.
	Repair bool
	// Background says that no client waits for these mutations (hints): on the replica they make way for requests.
	Background bool
	// Tag says whose work the write is. It travels as rpc.Call.Tag.
	Tag sched.Tag
}

// ReadMessage is VerbRead's body.
type ReadMessage struct {
	Fence
	Digest bool
	Spec   storeapi.ReadSpec
	// Serial says that the read has to see every conditional statement that was decided: who has one that may be refuses.
	Serial bool
	// Snapshot, unless it is zero, is what the read sees instead of the present.
	Snapshot SnapshotID
	// Ranges, unless it is nil, replaces Digest and Spec.Range, which then covers them all (scan.go).
	Ranges []RangeRead
	// Reduction lets the replica send only what a statement needs of a page. With Compared, the reply then also has the
	// digest of the whole page.
	Reduction []byte
	Compared  bool
	Trace     *trace.Span // as in WriteMessage
	// Room, of a read of this node's own, is what the page may lie in; it does not travel.
	Room []byte
	// Until is when the coordinator stops waiting for a read of this node's own; zero: never. It does not travel.
	Until time.Time
}

// ReadReply answers VerbRead: a page, or its digest.
type ReadReply struct {
	Page   []byte
	Digest [16]byte
	Events []byte // of a traced read: trace.Encode's
	// Unreduced is the size of the page that was read, if Page is a reduction of it, and otherwise 0.
	Unreduced int
}

var encoders = sync.Pool{New: func() any {
	e := &encoder{}
	e.enc = msgpack.NewEncoder(&e.buf)
	e.enc.UseCompactInts(true)
	return e
}}

// encoder is a reusable msgpack writer. Writes into its buffer can't fail.
type encoder struct {
	buf bytes.Buffer
	enc *msgpack.Encoder

	room [24]byte // for a ballot
}

func (e *encoder) int(v int64)    { _ = e.enc.EncodeInt(v) }
func (e *encoder) uint(v uint64)  { _ = e.enc.EncodeUint(v) }
func (e *encoder) bool(v bool)    { _ = e.enc.EncodeBool(v) }
func (e *encoder) bytes(v []byte) { _ = e.enc.EncodeBytes(v) }
func (e *encoder) array(n int)    { _ = e.enc.EncodeArrayLen(n) }

// encode runs f with a pooled encoder and gives its bytes; they are valid until use returns.
func encode(f func(*encoder), use func(body []byte)) {
	e := newEncoder()
	f(e)
	use(e.buf.Bytes())
	e.release()
}

// newEncoder takes an empty encoder from the pool; its bytes are valid until release.
func newEncoder() *encoder {
	e := encoders.Get().(*encoder)
	e.buf.Reset()
	return e
}

func (e *encoder) release() {
	buffers.Spoil(slices.Clip(e.buf.Bytes()))
	if e.buf.Cap() <= maxKeptBuffer {
		encoders.Put(e)
	}
}

// maxKeptBuffer is the largest room that an encoder keeps: a large row's page may have any size.
const maxKeptBuffer = 2 << 20

func (e *encoder) fence(f *Fence) {
	e.uint(f.Needs)
	e.uint(f.Ring)
	e.int(f.Clock)
}

// Encode passes the message's bytes to use.
func (m *WriteMessage) Encode(use func(body []byte)) { encode(m.encodeTo, use) }

// encodeTo writes the message's envelope.
func (m *WriteMessage) encodeTo(e *encoder) {
	e.uint(messageVersion)
	e.fence(&m.Fence)
	e.bool(m.Repair)
	e.array(len(m.Mutations))
	for _, b := range m.Mutations {
		e.bytes(b)
	}
	e.bool(m.Background)
}

// Encode passes the message's bytes to use.
func (m *ReadMessage) Encode(use func(body []byte)) { encode(m.encodeTo, use) }

func (m *ReadMessage) encodeTo(e *encoder) {
	if m.Spec.Equal != nil {
		m.encodeEqual(e)
		return
	}
	if m.Spec.ReadLimit != 0 || m.Spec.TimeLimit != 0 || m.Spec.Elements != nil {
		m.encodeBounded(e)
		return
	}
	m.encodeUnbounded(e)
}

func (m *ReadMessage) encodeUnbounded(e *encoder) {
	if m.Reduction != nil || m.Ranges != nil {
		m.encodeScan(e)
		return
	}
	if m.Spec.OmitDead > 0 || m.Spec.Clip {
		m.encodeOmitting(e)
		return
	}
	if m.Snapshot != (SnapshotID{}) {
		m.encodeAtSnapshot(e)
		return
	}
	s := &m.Spec
	e.uint(messageVersion)
	e.fence(&m.Fence)
	e.bool(m.Digest)
	e.uint(uint64(s.Storage))
	e.int(int64(s.Token))
	e.bytes(s.Key)
	e.tokenRange(s.Range)
	e.array(len(s.Slices))
	for _, sl := range s.Slices {
		e.bytes(sl.Start)
		e.bytes(sl.End)
	}
	e.bool(s.NoRows)
	e.bool(s.Reverse)
	if s.After == nil {
		e.bytes(nil)
	} else {
		e.bytes(s.After.Append(nil))
	}
	e.int(s.Now)
	e.uint(uint64(s.RowLimit))
	e.uint(uint64(s.PartitionRows))
	e.uint(uint64(s.ByteLimit))
	e.uint(uint64(s.WorkLimit))
	if s.Among != nil || s.Between != nil || s.Nearest != nil || s.Keys != nil || s.Within != nil || s.Samples != 0 {
		e.later(m)
		return
	}
	if s.Count || m.Serial || s.Match != nil { // left out where it isn't so
		e.bool(s.Count)
	}
	if m.Serial || s.Match != nil {
		e.bool(m.Serial)
	}
	if s.Match != nil {
		e.uint(uint64(s.Match.Index))
		e.bytes(s.Match.Value)
	}
}

// later ends a read of a view, by a range of terms, or of the nearest vectors.
func (e *encoder) later(m *ReadMessage) {
	s := &m.Spec
	e.bool(s.Count)
	e.bool(m.Serial)
	e.uint(0)
	e.bytes(packParts(s.Between))
	e.uint(uint64(s.Base))
	e.array(len(s.Among))
	for _, r := range s.Among {
		e.int(int64(r.Start))
		e.int(int64(r.End))
	}
	if s.Between != nil {
		e.uint(uint64(s.Match.Index))
		e.bytes(s.Between.Low)
		e.bytes(s.Between.High)
	} else if n := s.Nearest; n != nil {
		e.uint(0)
		e.bytes(nil)
		e.bytes(nil)
		e.uint(uint64(n.Column))
		e.uint(uint64(n.Measure))
		e.bytes(n.Vector)
		e.uint(uint64(n.Rows))
		if n.Approximate {
			e.bool(true)
		}
	} else if s.Samples != 0 {
		e.keys(s.Keys)
		e.uint(uint64(s.Samples))
	} else if s.Keys != nil {
		e.keys(s.Keys)
	} else if s.Within != nil {
		e.within(s.Within)
	}
}

// keys ends a read of series by their tags, behind empty fields of the other searches. Only series tables are read so,
// and all nodes of a cluster that has one understand it.
func (e *encoder) keys(f *keyfilter.Filter) {
	e.uint(0)
	e.bytes(nil)
	e.bytes(nil)
	e.uint(0)
	e.uint(0)
	e.bytes(nil)
	e.uint(0)
	e.bool(false)
	if f == nil {
		e.array(0)
		return
	}
	e.array(len(f.Terms()))
	for _, t := range f.Terms() {
		e.uint(uint64(t.Op))
		e.bytes([]byte(t.Name))
		e.bytes([]byte(t.Value))
	}
}

func (d *decoder) keys() (f *keyfilter.Filter) {
	var terms []keyfilter.Term
	for n := d.array(); n > 0 && d.err == nil; n-- {
		terms = append(terms, keyfilter.Term{Op: keyfilter.Op(d.uint()), Name: string(d.bytes()), Value: string(d.bytes())})
	}
	if d.err == nil {
		f, d.err = keyfilter.New(terms...)
	}
	return f
}

func (r *ReadReply) encodeTo(e *encoder) {
	e.uint(messageVersion)
	e.bytes(r.Digest[:])
	e.bytes(r.Page)
	if r.Events != nil || r.Unreduced > 0 {
		e.bytes(r.Events)
	}
	if r.Unreduced > 0 {
		e.uint(uint64(r.Unreduced))
	}
}

// decoder reads an envelope; the first failure sticks.
type decoder struct {
	r   bytes.Reader
	all []byte
	dec *msgpack.Decoder
	err error
}

// maxItems bounds arrays in an envelope, so that hostile lengths can't allocate.
const maxItems = limits.Items

// release gives the decoder back. What it gave aliases the body, not the decoder.
func (d *decoder) release() {
	d.all, d.err = nil, nil
	d.r.Reset(nil)
	decoders.Put(d)
}

var decoders = sync.Pool{New: func() any {
	d := &decoder{}
	d.dec = msgpack.NewDecoder(&d.r)
	return d
}}

// decoderOf returns a decoder for bytes that begin with no version.
func decoderOf(body []byte) *decoder {
	d := decoders.Get().(*decoder)
	d.all, d.err = body, nil
	d.r.Reset(body)
	return d
}

func newDecoder(body []byte) *decoder {
	d := decoderOf(body)
	if v := d.uint(); d.err == nil && v != messageVersion {
		d.err = fmt.Errorf("message version %d, expected %d: mixed nodedb versions?", v, messageVersion)
	}
	return d
}

func (d *decoder) int() int64 {
	if d.err != nil {
		return 0
	}
	var v int64
	v, d.err = d.dec.DecodeInt64()
	return v
}

func (d *decoder) uint() uint64 {
	if d.err != nil {
		return 0
	}
	var v uint64
	v, d.err = d.dec.DecodeUint64()
	return v
}

func (d *decoder) bool() bool {
	if d.err != nil {
		return false
	}
	var v bool
	v, d.err = d.dec.DecodeBool()
	return v
}

// bytes gives a view into the body: nil stays nil.
func (d *decoder) bytes() []byte {
	if d.err != nil {
		return nil
	}
	var n int
	n, d.err = d.dec.DecodeBytesLen()
	if d.err != nil || n < 0 {
		return nil
	}
	at := len(d.all) - d.r.Len()
	if n > d.r.Len() {
		d.err = fmt.Errorf("truncated message: %d bytes announced, %d left", n, d.r.Len())
		return nil
	}
	if _, d.err = d.r.Seek(int64(n), 1); d.err != nil {
		return nil
	}
	return d.all[at : at+n : at+n]
}

func (d *decoder) array() int {
	if d.err != nil {
		return 0
	}
	var n int
	n, d.err = d.dec.DecodeArrayLen()
	if d.err == nil && (n < 0 || n > maxItems) {
		d.err = fmt.Errorf("array of %d items in a message, at most %d are allowed", n, maxItems)
	}
	if d.err != nil {
		return 0
	}
	return n
}

func (d *decoder) fence(f *Fence) {
	f.Needs, f.Ring, f.Clock = d.uint(), d.uint(), d.int()
}

// DecodeWrite reads a WriteMessage in place: it aliases body.
func DecodeWrite(body []byte) (*WriteMessage, error) {
	m := &WriteMessage{}
	return m, m.Decode(body)
}

// Decode is DecodeWrite that uses the room of m.Mutations again.
func (m *WriteMessage) Decode(body []byte) error {
	d := newDecoder(body)
	defer d.release()
	*m = WriteMessage{Mutations: m.Mutations[:0]}
	d.fence(&m.Fence)
	m.Repair = d.bool()
	n := d.array()
	for i := 0; i < n && d.err == nil; i++ {
		m.Mutations = append(m.Mutations, d.bytes())
	}
	if d.err == nil && d.r.Len() > 0 {
		m.Background = d.bool()
	}
	return d.err
}

// DecodeRead reads a ReadMessage in place: it aliases body.
func DecodeRead(body []byte) (*ReadMessage, error) {
	if len(body) > 0 && body[0] == equalReadVersion {
		return decodeEqualRead(body)
	}
	return decodeUnfilteredRead(body)
}

func decodeUnfilteredRead(body []byte) (*ReadMessage, error) {
	if len(body) > 0 && body[0] == boundedReadVersion {
		return decodeBoundedRead(body)
	}
	return decodeUnboundedRead(body)
}

func decodeUnboundedRead(body []byte) (*ReadMessage, error) {
	if len(body) > 0 && (body[0] == scanReadVersion || body[0] == keysReadVersion) {
		return decodeScanRead(body)
	}
	return decodeOneRead(body)
}

func decodeOneRead(body []byte) (*ReadMessage, error) {
	if len(body) > 0 && body[0] == omittingReadVersion {
		return decodeOmittingRead(body)
	}
	return decodeWholeRead(body)
}

func decodeWholeRead(body []byte) (*ReadMessage, error) {
	if len(body) > 0 && body[0] == snapshotReadVersion {
		return decodeReadAtSnapshot(body)
	}
	return decodePlainRead(body)
}

func decodePlainRead(body []byte) (*ReadMessage, error) {
	d := newDecoder(body)
	defer d.release()
	m := &ReadMessage{}
	s := &m.Spec
	d.fence(&m.Fence)
	m.Digest = d.bool()
	s.Storage = row.StorageID(d.uint())
	s.Token = vnodes.Token(d.int())
	s.Key = d.bytes()
	s.Range = d.tokenRange()
	n := d.array()
	for i := 0; i < n && d.err == nil; i++ {
		s.Slices = append(s.Slices, storeapi.Slice{Start: d.bytes(), End: d.bytes()})
	}
	s.NoRows, s.Reverse = d.bool(), d.bool()
	if after := d.bytes(); d.err == nil && len(after) > 0 {
		p, _, err := row.DecodePosition(after)
		s.After, d.err = &p, err
	}
	s.Now = d.int()
	s.RowLimit, s.PartitionRows = int(d.uint()), int(d.uint())
	s.ByteLimit, s.WorkLimit = int(d.uint()), int(d.uint())
	if d.err == nil && d.r.Len() > 0 {
		s.Count = d.bool()
	}
	if d.err == nil && d.r.Len() > 0 {
		m.Serial = d.bool()
	}
	if d.err == nil && d.r.Len() > 0 {
		s.Match = &storeapi.Match{Index: row.StorageID(d.uint()), Value: d.bytes()}
	}
	var parts []byte
	if d.err == nil && d.r.Len() > 0 {
		parts, s.Match, s.Base = s.Match.Value, nil, row.StorageID(d.uint())
		for n := d.array(); n > 0 && d.err == nil; n-- {
			s.Among = append(s.Among, vnodes.Range{Start: vnodes.Token(d.int()), End: vnodes.Token(d.int())})
		}
	}
	if d.err == nil && d.r.Len() > 0 {
		s.Match, s.Between = &storeapi.Match{Index: row.StorageID(d.uint())}, &storeapi.Between{Low: d.bytes(), High: d.bytes()}
		s.Between.Parts = unpackParts(parts)
	}
	if d.err == nil && d.r.Len() > 0 {
		s.Match, s.Between = nil, nil
		s.Nearest = &storeapi.Nearest{Column: row.ColumnID(d.uint()), Measure: sketch.Measure(d.uint()), Vector: d.bytes(), Rows: int(d.uint())}
		s.Nearest.Approximate = d.err == nil && d.r.Len() > 0 && d.bool()
	}
	if d.err == nil && d.r.Len() > 0 {
		s.Nearest, s.Keys = nil, d.keys()
	}
	if d.err == nil && d.r.Len() > 0 {
		d.afterKeys(s)
	}
	return m, d.err
}

// Decode reads a ReadReply in place: it aliases body.
func (r *ReadReply) Decode(body []byte) error {
	d := newDecoder(body)
	defer d.release()
	copy(r.Digest[:], d.bytes())
	r.Page = d.bytes()
	if d.err == nil && d.r.Len() > 0 {
		r.Events = d.bytes()
	}
	if d.err == nil && d.r.Len() > 0 {
		r.Unreduced = int(d.uint())
	}
	return d.err
}

// EncodeReadReply gives VerbRead's answer to use, which must copy it.
func EncodeReadReply(r *ReadReply, use func(body []byte)) {
	e := newEncoder()
	r.encodeTo(e)
	use(e.buf.Bytes())
	e.release()
}

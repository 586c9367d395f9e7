package message

import (
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// ShareMessage is VerbShareRound's body: [version, id, schema epoch, clock, serial, level, plain?, a ReadMessage's
// bytes]. It is answered when the LWT has ended.
type ShareMessage struct {
	ID            uint64 // of the LWT, the sender's own
	Schema        uint64 // the sender's view.View.SchemaEpoch
	Clock         int64
	Serial, Level consistency.Level
	Plain         bool
	Spec          storeapi.ReadSpec
}

// ShareOutcome is how a shared LWT ended. Only append to this list: it is on the wire.
type ShareOutcome uint8

const (
	// ShareUnknown says that the result of the last evaluation may or may not be decided.
	ShareUnknown ShareOutcome = iota
	// ShareDone says that it is decided, and committed at the LWT's level.
	ShareDone
	// ShareUncommitted says that it is decided, but that the commit timed out.
	ShareUncommitted
	// ShareUnwritten says that no evaluation has taken effect, or ever will.
	ShareUnwritten
)

// ShareReply answers VerbShareRound: [version, run, outcome, contended?, clock, received, block for, failed, reason].
type ShareReply struct {
	Run       uint64 // as in EvaluateMessage
	Outcome   ShareOutcome
	Contended bool // other requests were writing the partition
	Clock     int64
	// The counts of a timeout or a failure, and the reason of a failure.
	Received, BlockFor, Failed int
	Reason                     string
}

// EvaluateMessage is VerbEvaluate's body: [version, id, run, step, schema epoch, timestamp, page]. The answer is the
// bytes of a row.Mutation, or empty if there is nothing to write.
type EvaluateMessage struct {
	ID     uint64 // ShareMessage.ID
	Run    uint64 // differs if the ShareMessage has arrived twice; never 0
	Step   uint64 // counts the run's evaluations, from 1
	Schema uint64 // the sender's view.View.SchemaEpoch
	Stamp  int64
	Page   []byte
}

// Encode passes the message's bytes to use.
func (m *ShareMessage) Encode(use func(body []byte)) {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.uint(m.ID)
		e.uint(m.Schema)
		e.int(m.Clock)
		e.uint(uint64(m.Serial))
		e.uint(uint64(m.Level))
		e.bool(m.Plain)
		encode((&ReadMessage{Spec: m.Spec}).encodeTo, e.bytes)
	}, use)
}

// DecodeShare reads a ShareMessage in place.
func DecodeShare(body []byte) (*ShareMessage, error) {
	d := newDecoder(body)
	defer d.release()
	m := &ShareMessage{ID: d.uint(), Schema: d.uint(), Clock: d.int()}
	m.Serial, m.Level, m.Plain = consistency.Level(d.uint()), consistency.Level(d.uint()), d.bool()
	inner := d.bytes()
	if d.err != nil {
		return nil, d.err
	}
	read, err := DecodeRead(inner)
	if err != nil {
		return nil, err
	}
	m.Spec = read.Spec
	return m, nil
}

// Encode passes the reply's bytes to use.
func (r *ShareReply) Encode(use func(body []byte)) {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.uint(r.Run)
		e.uint(uint64(r.Outcome))
		e.bool(r.Contended)
		e.int(r.Clock)
		e.int(int64(r.Received))
		e.int(int64(r.BlockFor))
		e.int(int64(r.Failed))
		e.bytes([]byte(r.Reason))
	}, use)
}

// DecodeShareReply reads a ShareReply, which keeps nothing of body.
func DecodeShareReply(body []byte) (*ShareReply, error) {
	d := newDecoder(body)
	defer d.release()
	r := &ShareReply{Run: d.uint(), Outcome: ShareOutcome(d.uint()), Contended: d.bool(), Clock: d.int()}
	r.Received, r.BlockFor, r.Failed, r.Reason = int(d.int()), int(d.int()), int(d.int()), string(d.bytes())
	return r, d.err
}

// Encode passes the message's bytes to use.
func (m *EvaluateMessage) Encode(use func(body []byte)) {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.uint(m.ID)
		e.uint(m.Run)
		e.uint(m.Step)
		e.uint(m.Schema)
		e.int(m.Stamp)
		e.bytes(m.Page)
	}, use)
}

// DecodeEvaluate reads an EvaluateMessage in place.
func DecodeEvaluate(body []byte) (*EvaluateMessage, error) {
	d := newDecoder(body)
	defer d.release()
	m := &EvaluateMessage{ID: d.uint(), Run: d.uint(), Step: d.uint(), Schema: d.uint(), Stamp: d.int(), Page: d.bytes()}
	return m, d.err
}

package forward

import (
	"crypto/sha256"
	"encoding/binary"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/fields"
	"github.com/nodedb/nodedb/vnodes/base/limits"
)

// digest names a payload: the first half of its SHA-256. Users choose the bytes, so a weaker hash wouldn't do.
type digest [16]byte

func digestOf(payload []byte) digest {
	sum := sha256.Sum256(payload)
	return digest(sum[:])
}

// source says where a request's payload is. Only append to this list: it is on the wire.
type source uint8

const (
	carried  source = iota + 1 // in the request
	arriving                   // on its way to the holder
	held                       // on the holder since an earlier call, unless it was evicted
)

// request is the body of VerbForward and VerbPayload. The answer to VerbPayload is the completed body.
//
//	carried    | verb u8 | source u8 | digest 16 B | length uvarint, payload                    | template |
//	otherwise  | verb u8 | source u8 | digest 16 B | holder's host id 16 B | patience ms uvarint | template |
//
// A template builds the body of the original call. It is a sequence of steps, each of which adds literal bytes and then
// a piece of the payload:
//
//	| length uvarint, literal | offset uvarint | length uvarint |
type request struct {
	verb     rpc.Verb
	source   source
	digest   digest
	payload  []byte
	holder   vnodes.HostID
	patience time.Duration // how long the receiver waits for the payload
	template []byte
}

// maxHeaderSize bounds a request without its payload and template.
const maxHeaderSize = 2 + 16 + 16 + binary.MaxVarintLen32

func (r *request) append(dst []byte) []byte {
	dst = append(append(dst, byte(r.verb), byte(r.source)), r.digest[:]...)
	if r.source == carried {
		dst = appendBytes(dst, r.payload)
	} else {
		dst = binary.AppendUvarint(append(dst, r.holder[:]...), uint64(max(r.patience.Milliseconds(), 1)))
	}
	return append(dst, r.template...)
}

func appendBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

var errMalformed = &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "malformed forwarded request"}

// decodeRequest reads a request in place.
func decodeRequest(body []byte) (r request, err error) {
	d := newDecoder(body)
	r.verb, r.source, r.digest = rpc.Verb(d.Byte("verb")), source(d.Byte("source")), d.ID("digest")
	if r.source == carried {
		r.payload = d.Take("payload", d.number())
	} else {
		r.holder = d.ID("holder")
		r.patience = time.Duration(d.number()) * time.Millisecond
	}
	if r.template = d.Rest; d.Err != nil || r.source < carried || r.source > held {
		return r, errMalformed
	}
	return r, nil
}

// decoder reads fields until one is malformed.
type decoder struct{ fields.Reader }

func newDecoder(b []byte) decoder { return decoder{fields.Reader{Rest: b, Invalid: errMalformed}} }

// number reads a uvarint of at most limits.Frame.
func (d *decoder) number() int { return int(d.Uvarint("number", limits.Frame)) }

// step is one element of a template.
type step struct {
	literal    []byte
	start, end int // in the payload
}

func (s *step) append(dst []byte) []byte {
	dst = binary.AppendUvarint(appendBytes(dst, s.literal), uint64(s.start))
	return binary.AppendUvarint(dst, uint64(s.end-s.start))
}

func (d *decoder) step() step {
	literal, start := d.Take("literal", d.number()), d.number()
	return step{literal, start, start + d.number()}
}

// assemble builds a body, in memory from package buffers.
func assemble(template, payload []byte) ([]byte, error) {
	size := 0
	for d := newDecoder(template); len(d.Rest) > 0; {
		s := d.step()
		if size += len(s.literal) + s.end - s.start; d.Err != nil || s.end > len(payload) || size > limits.Frame {
			return nil, errMalformed
		}
	}
	body := buffers.Get(size)
	for d := newDecoder(template); len(d.Rest) > 0; {
		s := d.step()
		body = append(append(body, s.literal...), payload[s.start:s.end]...)
	}
	return body, nil
}

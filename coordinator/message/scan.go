package message

import (
	"fmt"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// scanReadVersion begins a read of several ranges, or one whose pages the replica may reduce:
//
//	request  [4, reduction, compared, [range, digest, [among, …], …]], followed by the ReadMessage without these
//	reply    a ReadReply; with ranges, its page is [version, [ReadReply, …]], for the first so many of them
const scanReadVersion = 4

// keysReadVersion takes its place in a read of several partitions. Each range is then followed by:
// token, key, [start, end, …].
const keysReadVersion = 6

// PatienceForKeys returns how long so many partitions may take that are read one after the other. Beyond it the reads
// probably wait for the disk, so the rest is left to single reads, which run in parallel.
func PatienceForKeys(read int) time.Duration {
	return 10*time.Millisecond + time.Duration(read)*100*time.Microsecond
}

// RangeRead is one of the ranges of a ReadMessage.
type RangeRead struct {
	Range  vnodes.Range
	Digest bool
	Among  []vnodes.Range // as in storeapi.ReadSpec, for a part of a materialized view

	// Key, unless it is nil, names a partition instead. All ranges of a message have one, or none has.
	Key    []byte
	Token  vnodes.Token
	Slices []storeapi.Slice
}

func (r *RangeRead) encodePartition(e *encoder) {
	e.int(int64(r.Token))
	e.bytes(r.Key)
	e.array(len(r.Slices))
	for _, s := range r.Slices {
		e.bytes(s.Start)
		e.bytes(s.End)
	}
}

func (r *RangeRead) decodePartition(d *decoder) {
	r.Token, r.Key = vnodes.Token(d.int()), d.bytes()
	for n := d.array(); n > 0 && d.err == nil; n-- {
		r.Slices = append(r.Slices, storeapi.Slice{Start: d.bytes(), End: d.bytes()})
	}
}

func (m *ReadMessage) encodeScan(e *encoder) {
	version := uint64(scanReadVersion)
	if len(m.Ranges) > 0 && m.Ranges[0].Key != nil {
		version = keysReadVersion
	}
	e.uint(version)
	e.bytes(m.Reduction)
	e.bool(m.Compared)
	e.array(len(m.Ranges))
	for _, r := range m.Ranges {
		e.tokenRange(r.Range)
		e.bool(r.Digest)
		e.array(len(r.Among))
		for _, among := range r.Among {
			e.tokenRange(among)
		}
		if version == keysReadVersion {
			r.encodePartition(e)
		}
	}
	plain := *m
	plain.Reduction, plain.Ranges = nil, nil
	plain.encodeTo(e)
}

func decodeScanRead(body []byte) (*ReadMessage, error) {
	d := decoderOf(body[1:])
	defer d.release()
	reduction, compared := d.bytes(), d.bool()
	var ranges []RangeRead
	for n := d.array(); n > 0 && d.err == nil; n-- {
		r := RangeRead{Range: d.tokenRange(), Digest: d.bool()}
		for left := d.array(); left > 0 && d.err == nil; left-- {
			r.Among = append(r.Among, d.tokenRange())
		}
		if body[0] == keysReadVersion {
			r.decodePartition(d)
		}
		ranges = append(ranges, r)
	}
	if d.err != nil {
		return &ReadMessage{}, d.err
	}
	m, err := decodeOneRead(body[len(body)-d.r.Len():])
	m.Reduction, m.Compared, m.Ranges = reduction, compared, ranges
	return m, err
}

// AppendRangeReplies appends the page of the reply to a read with Ranges.
func AppendRangeReplies(dst []byte, replies []*ReadReply) []byte {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.array(len(replies))
		for _, r := range replies {
			EncodeReadReply(r, e.bytes)
		}
	}, func(body []byte) { dst = append(dst, body...) })
	return dst
}

// DecodeRangeReplies reads such a page in place. asked is the number of the read's ranges.
func DecodeRangeReplies(page []byte, asked int) ([]ReadReply, error) {
	bodies, err := newDecoder(page).bodies()
	if len(bodies) > asked {
		return nil, fmt.Errorf("%d replies for %d ranges: %w", len(bodies), asked, row.ErrCorrupt)
	}
	replies := make([]ReadReply, len(bodies))
	for i := 0; i < len(bodies) && err == nil; i++ {
		err = replies[i].Decode(bodies[i])
	}
	return replies, err
}

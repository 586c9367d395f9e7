package message

import (
	"fmt"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// scanReadVersion begins a read of several ranges, or one whose pages the replica may reduce:
//
//	request  [4, reduction, compared, [range, digest, [among, …], …]], followed by the ReadMessage without these
//	reply    a ReadReply; with ranges, its page is [version, [ReadReply, …]], for the first so many of them
const scanReadVersion = 4

// RangeRead is one of the ranges of a ReadMessage.
type RangeRead struct {
	Range  vnodes.Range
	Digest bool
	Among  []vnodes.Range // as in storage.ReadSpec, for a part of a materialized view
}

func (m *ReadMessage) encodeScan(e *encoder) {
	e.uint(scanReadVersion)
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

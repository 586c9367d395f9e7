package message

import "time"

// boundedReadVersion begins a read with storage.ReadSpec.ReadLimit or TimeLimit:
//
//	[5, ReadLimit, TimeLimit in nanoseconds], followed by the ReadMessage without these
const boundedReadVersion = 5

func (m *ReadMessage) encodeBounded(e *encoder) {
	e.uint(boundedReadVersion)
	e.uint(uint64(m.Spec.ReadLimit))
	e.int(int64(m.Spec.TimeLimit))
	plain := *m
	plain.Spec.ReadLimit, plain.Spec.TimeLimit = 0, 0
	plain.encodeUnbounded(e)
}

func decodeBoundedRead(body []byte) (*ReadMessage, error) {
	d := decoderOf(body[1:])
	defer d.release()
	readLimit, timeLimit := int(d.uint()), time.Duration(d.int())
	if d.err != nil {
		return &ReadMessage{}, d.err
	}
	m, err := decodeUnboundedRead(body[len(body)-d.r.Len():])
	m.Spec.ReadLimit, m.Spec.TimeLimit = readLimit, timeLimit
	return m, err
}

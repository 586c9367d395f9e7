package message

import (
	"time"

	"github.com/nodedb/nodedb/vnodes/row"
)

// boundedReadVersion begins a read with storeapi.ReadSpec.ReadLimit, TimeLimit or Elements:
//
//	[5, ReadLimit, TimeLimit in nanoseconds, [column, start, end, …]], followed by the ReadMessage without these
const boundedReadVersion = 5

func (m *ReadMessage) encodeBounded(e *encoder) {
	e.uint(boundedReadVersion)
	e.uint(uint64(m.Spec.ReadLimit))
	e.int(int64(m.Spec.TimeLimit))
	e.array(len(m.Spec.Elements))
	for _, some := range m.Spec.Elements {
		e.uint(uint64(some.Column))
		e.bytes(some.Start)
		e.bytes(some.End)
	}
	plain := *m
	plain.Spec.ReadLimit, plain.Spec.TimeLimit, plain.Spec.Elements = 0, 0, nil
	plain.encodeUnbounded(e)
}

func decodeBoundedRead(body []byte) (*ReadMessage, error) {
	d := decoderOf(body[1:])
	defer d.release()
	readLimit, timeLimit := int(d.uint()), time.Duration(d.int())
	var wanted []row.Elements
	for n := d.array(); n > 0 && d.err == nil; n-- {
		wanted = append(wanted, row.Elements{Column: row.ColumnID(d.uint()), Start: d.bytes(), End: d.bytes()})
	}
	if d.err != nil {
		return &ReadMessage{}, d.err
	}
	m, err := decodeUnboundedRead(body[len(body)-d.r.Len():])
	m.Spec.ReadLimit, m.Spec.TimeLimit, m.Spec.Elements = readLimit, timeLimit, wanted
	return m, err
}

package message

import (
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// equalReadVersion begins a read with storeapi.ReadSpec.Equal:
//
//	[7, column, value], followed by the ReadMessage without it
const equalReadVersion = 7

func (m *ReadMessage) encodeEqual(e *encoder) {
	e.uint(equalReadVersion)
	e.uint(uint64(m.Spec.Equal.Column))
	e.bytes(m.Spec.Equal.Value)
	plain := *m
	plain.Spec.Equal = nil
	plain.encodeTo(e)
}

func decodeEqualRead(body []byte) (*ReadMessage, error) {
	d := decoderOf(body[1:])
	defer d.release()
	equal := &storeapi.Equal{Column: row.ColumnID(d.uint()), Value: d.bytes()}
	if d.err != nil {
		return &ReadMessage{}, d.err
	}
	m, err := decodeUnfilteredRead(body[len(body)-d.r.Len():])
	m.Spec.Equal = equal
	return m, err
}

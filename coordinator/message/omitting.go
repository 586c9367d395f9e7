package message

// omittingReadVersion begins a read with storeapi.ReadSpec.OmitDead, which is 0 for a read with only Clip:
//
//	[3, OmitDead, the ReadMessage without it]
const omittingReadVersion = 3

func (m *ReadMessage) encodeOmitting(e *encoder) {
	whole := *m
	whole.Spec.OmitDead, whole.Spec.Clip = 0, false
	e.uint(omittingReadVersion)
	e.uint(uint64(m.Spec.OmitDead))
	whole.Encode(e.bytes)
}

func decodeOmittingRead(body []byte) (*ReadMessage, error) {
	d := decoderOf(body[1:])
	defer d.release()
	most, inner := d.uint(), d.bytes()
	if d.err != nil {
		return &ReadMessage{}, d.err
	}
	m, err := decodeWholeRead(inner)
	m.Spec.OmitDead, m.Spec.Clip = int(most), most == 0
	return m, err
}

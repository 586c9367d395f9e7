package message

// omittingReadVersion begins a read with storage.ReadSpec.OmitDead:
//
//	[3, OmitDead, the ReadMessage without it]
const omittingReadVersion = 3

// OmitDeadSince is the cluster version from which all replicas understand such a read.
const OmitDeadSince = 17

func (m *ReadMessage) encodeOmitting(e *encoder) {
	whole := *m
	whole.Spec.OmitDead = 0
	e.uint(omittingReadVersion)
	e.uint(uint64(m.Spec.OmitDead))
	whole.Encode(e.bytes)
}

func decodeOmittingRead(body []byte) (*ReadMessage, error) {
	d := newDecoder(body)
	defer d.release()
	d.err = nil // of the version
	most, inner := d.uint(), d.bytes()
	if d.err != nil {
		return &ReadMessage{}, d.err
	}
	m, err := decodeWholeRead(inner)
	m.Spec.OmitDead = int(most)
	return m, err
}

package message

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestOmittingReadWrapsTheOrdinaryOne(t *testing.T) {
	m := &ReadMessage{Spec: storeapi.ReadSpec{Storage: 7, Key: []byte("k"), RowLimit: 1}}
	var want []byte
	m.Encode(func(body []byte) { want = append([]byte{3, 100, 0xc4, byte(len(body))}, body...) })
	m.Spec.OmitDead = 100
	m.Encode(func(body []byte) {
		if got, err := DecodeRead(body); err != nil || !reflect.DeepEqual(got, m) || !bytes.Equal(body, want) {
			t.Errorf("%x is read as %+v (%v), want %x", body, got, err, want)
		}
	})
}

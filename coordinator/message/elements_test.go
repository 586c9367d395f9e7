package message

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestElementsPrecedeTheOrdinaryRead(t *testing.T) {
	m := &ReadMessage{Spec: storeapi.ReadSpec{Storage: 7, Key: []byte("k"), Clip: true}, Reduction: []byte("r")}
	var want []byte
	m.Encode(func(body []byte) { want = append([]byte{5, 0, 0, 0x91, 2, 0xc4, 1, 'a', 0xc4, 1, 'b'}, body...) })
	m.Spec.Elements = []row.Elements{{Column: 2, Start: []byte("a"), End: []byte("b")}}
	m.Encode(func(body []byte) {
		if got, err := DecodeRead(body); err != nil || !reflect.DeepEqual(got, m) || !bytes.Equal(body, want) {
			t.Errorf("%x is read as %+v (%v), want %x", body, got, err, want)
		}
	})
}

func TestEqualPrecedesTheOrdinaryRead(t *testing.T) {
	m := &ReadMessage{Spec: storeapi.ReadSpec{Storage: 7, Key: []byte("k"), Clip: true, ReadLimit: 9}, Reduction: []byte("r")}
	var want []byte
	m.Encode(func(body []byte) { want = append([]byte{7, 2, 0xc4, 1, 'a'}, body...) })
	m.Spec.Equal = &storeapi.Equal{Column: 2, Value: []byte("a")}
	m.Encode(func(body []byte) {
		if got, err := DecodeRead(body); err != nil || !reflect.DeepEqual(got, m) || !bytes.Equal(body, want) {
			t.Errorf("%x is read as %+v (%v), want %x", body, got, err, want)
		}
	})
}

package message

import (
	"reflect"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestLaterReadsTravel(t *testing.T) {
	for _, spec := range []storeapi.ReadSpec{
		{Storage: 1, Key: []byte{1}, Slices: []storeapi.Slice{{Start: []byte{2}}}, Clip: true},
		{Storage: 2, Base: 1, Among: []vnodes.Range{{Start: -5, End: 1}, {Start: 7, End: 9}}},
		{Storage: 1, Match: &storeapi.Match{Index: 3}, Between: &storeapi.Between{High: []byte{}}},
		{Storage: 1, Match: &storeapi.Match{Index: 3}, Between: &storeapi.Between{Low: []byte{1}, High: []byte{9},
			Parts: []storeapi.Between{{Low: []byte{1}, High: []byte{2}}, {Low: []byte{8, 0}, High: []byte{9}}}}},
	} {
		encode((&ReadMessage{Spec: spec}).encodeTo, func(body []byte) {
			if m, err := DecodeRead(body); err != nil || !reflect.DeepEqual(m.Spec, spec) {
				t.Errorf("%+v came as %+v, %v", spec, m.Spec, err)
			}
		})
	}
}

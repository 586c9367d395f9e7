package message

import (
	"bytes"
	"fmt"
	"os"
	"reflect"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestBytesOfAReadOfRanges(t *testing.T) {
	m := &ReadMessage{Spec: storeapi.ReadSpec{Storage: 7, OmitDead: 9}, Reduction: []byte("r"), Compared: true}
	m.Ranges = []RangeRead{
		{Range: vnodes.Range{Start: 1, End: 2}, Among: []vnodes.Range{{Start: 5, End: 6}}},
		{Range: vnodes.Range{Start: 3, End: 4, After: "a"}, Digest: true},
	}
	var request []byte
	m.Encode(func(body []byte) { request = bytes.Clone(body) })
	if got, err := DecodeRead(request); err != nil || !reflect.DeepEqual(got, m) {
		t.Errorf("the request is read as %+v (%v)", got, err)
	}
	for size := range request {
		if _, err := DecodeRead(request[:size]); err == nil {
			t.Errorf("the first %d bytes of the request are accepted", size)
		}
	}
	replies := []ReadReply{{Page: []byte("p"), Unreduced: 100}, {Digest: [16]byte{5}}}
	page := AppendRangeReplies(nil, []*ReadReply{&replies[0], &replies[1]})
	if got, err := DecodeRangeReplies(page, 2); err != nil || !reflect.DeepEqual(got, replies) {
		t.Errorf("the replies are read as %+v (%v)", got, err)
	}
	if _, err := DecodeRangeReplies(page, 1); err == nil {
		t.Error("two replies for one range are accepted")
	}
	want, err := os.ReadFile("testdata/scan.golden")
	if got := fmt.Sprintf("request %x\nreplies %x\n", request, page); err != nil || got != string(want) {
		t.Errorf("the bytes have changed (%v):\n%s", err, got)
	}
}

func TestBytesOfAReadOfPartitions(t *testing.T) {
	m := &ReadMessage{Spec: storeapi.ReadSpec{Storage: 7, Key: []byte("a")}}
	m.Ranges = []RangeRead{
		{Key: []byte("a"), Token: -1, Slices: []storeapi.Slice{{Start: []byte{}, End: []byte{0}}, {Start: []byte("c")}}},
		{Key: []byte("b"), Token: 2, Digest: true},
	}
	var request []byte
	m.Encode(func(body []byte) { request = bytes.Clone(body) })
	if got, err := DecodeRead(request); err != nil || !reflect.DeepEqual(got, m) {
		t.Errorf("the request is read as %+v (%v)", got, err)
	}
	want, err := os.ReadFile("testdata/partitions.golden")
	if got := fmt.Sprintf("request %x\n", request); err != nil || got != string(want) {
		t.Errorf("the bytes have changed (%v):\n%s", err, got)
	}
}

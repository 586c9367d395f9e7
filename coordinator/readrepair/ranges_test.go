package readrepair

import (
	"bytes"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
)

func TestRepairHasOnlyMissingRangeTombstones(t *testing.T) {
	deleting := func(keys ...byte) []byte {
		h := row.EmptyHeader
		for _, k := range keys {
			h.Ranges = append(h.Ranges, row.RangeDeletion{Start: []byte{k}, End: []byte{k + 1}, Timestamp: 1})
		}
		return h.Append(nil)
	}
	var pages [][]byte
	for _, header := range [][]byte{deleting(1, 3, 7), deleting(1, 5, 7)} {
		var w row.PageWriter
		w.Reset(nil)
		w.Partition(1, []byte("p"), header)
		pages = append(pages, w.Finish(nil))
	}
	answer, err := Merge(1, pages, false)
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range [][]byte{deleting(5), deleting(3)} {
		if got := answer.Repairs[i]; len(got) != 1 || !bytes.Equal(got[0].Header, want) {
			t.Errorf("replica %d gets %v, want the header %v", i, got, want)
		}
	}
}

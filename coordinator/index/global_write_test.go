package index

import (
	"bytes"
	"cmp"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
)

// A lookup pages through entries as through a token range, which requires that both have one order.
func TestEntriesHaveTheOrderOfTheirRows(t *testing.T) {
	rows := []row.Position{
		{Token: -2, Key: []byte("z")},
		{Token: 0, Key: []byte("a")},
		{Token: 0, Key: []byte("a"), Clustering: []byte{0}},
		{Token: 0, Key: []byte("a"), Clustering: []byte{0xff}},
		{Token: 0, Key: []byte("a\x00")},
		{Token: 0, Key: []byte("b")},
		{Token: 256, Key: []byte("a")},
	}
	for i, a := range rows {
		for j, b := range rows {
			want := cmp.Compare(i, j)
			if got := bytes.Compare(appendEntry(nil, &a), appendEntry(nil, &b)); got != want || compareRows(a, b) != want {
				t.Errorf("%+v and %+v: entries compare as %d, rows as %d, want %d", a, b, got, compareRows(a, b), want)
			}
		}
	}
}

package row

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes"
)

func TestWithStopEndsAPageThatHadNoStop(t *testing.T) {
	at, other := &Position{Token: 7, Done: true}, &Position{Token: 3, Key: []byte("k"), Done: true}
	var w PageWriter
	w.Reset(nil)
	w.Partition(1, []byte("a"), nil)
	var b Builder
	b.Add(Cell{Timestamp: 1})
	w.Row([]byte{1}, b.Append(nil))
	full := append([]byte(nil), w.Finish(nil)...)
	w.Reset(nil)
	stopped := w.Finish(other)
	for _, tc := range []struct {
		name string
		page []byte
		want *Position
	}{{"rows", full, at}, {"no bytes", nil, at}, {"stopped before", stopped, other}} {
		got, err := WithStop(tc.page, at)
		if err != nil {
			t.Fatal(err)
		}
		var r PageReader
		r.Reset(got)
		for ev, err := r.Next(); ev != PageEnd; ev, err = r.Next() {
			if err != nil {
				t.Fatal(err)
			}
		}
		if r.Stop() == nil || r.Stop().Token != tc.want.Token || string(r.Stop().Key) != string(tc.want.Key) {
			t.Errorf("%s: stop %+v, want %+v", tc.name, r.Stop(), tc.want)
		}
	}
	if _, err := WithStop([]byte{pageVersion, 99}, at); err == nil {
		t.Error("a malformed page got a stop")
	}
}

func TestConcatEndsWithTheFirstPageThatStopped(t *testing.T) {
	var b Builder
	b.Add(Cell{Timestamp: 1})
	page := func(token vnodes.Token, stop *Position) []byte {
		var w PageWriter
		w.Reset(nil)
		w.Partition(token, []byte("k"), nil)
		w.Row([]byte{1}, b.Append(nil))
		return w.Finish(stop)
	}
	stop := &Position{Token: 2, Key: []byte("k"), Clustering: []byte{1}}
	got, err := Concat([][]byte{page(1, nil), nil, page(2, stop), page(3, nil)})
	if err != nil {
		t.Fatal(err)
	}
	rows := 0
	var r PageReader
	r.Reset(got)
	for ev, err := r.Next(); ev != PageEnd; ev, err = r.Next() {
		if err != nil {
			t.Fatal(err)
		}
		if ev == PageRow {
			rows++
		}
	}
	if rows != 2 || r.Stop() == nil || r.Stop().Token != 2 {
		t.Errorf("%d rows, stop %+v, want 2 and the second page's stop", rows, r.Stop())
	}
	if _, err := Concat([][]byte{{pageVersion, 99}}); err == nil {
		t.Error("a malformed page is part of one")
	}
}

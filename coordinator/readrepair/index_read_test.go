package readrepair

import (
	"bytes"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"

	"pgregory.net/rapid"
)

// placed is a row and where it is.
type placed struct {
	at         twinKey
	clustering string
	header     string
	row        string
}

// placedRows lists the rows of a page.
func placedRows(t *rapid.T, page []byte) (rows []placed, stop *row.Position) {
	var r row.PageReader
	for r.Reset(page); ; {
		switch event, err := r.Next(); {
		case err != nil:
			t.Fatal(err)
		case event == row.PageEnd:
			return rows, r.Stop()
		case event == row.PageRow:
			rows = append(rows, placed{twinKey{r.Token, string(r.Key)}, string(r.Clustering), string(r.HeaderBytes), string(r.Row)})
		}
	}
}

// some leaves rows out of a page, as a replica does that finds those with a value.
func some(page []byte, keep func(row.View) bool) []byte {
	var r row.PageReader
	var w row.PageWriter
	r.Reset(page)
	w.Reset(nil)
	begun := false
	for {
		switch event, _ := r.Next(); {
		case event == row.PageEnd:
			return w.Finish(r.Stop())
		case event == row.PagePartition:
			begun = false
		case keep(r.Row):
			if !begun {
				w.Partition(r.Token, r.Key, r.HeaderBytes)
			}
			begun = true
			w.Row(r.Clustering, r.Row)
		}
	}
}

// What replicas found is agreed on or open, up to where the page ends; what is agreed on, all found alike, and it is what a replica has that got everything.
func TestAgreeAgainstTwin(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		reverse, most := rapid.Bool().Draw(t, "reverse"), rapid.IntRange(1, 4).Draw(t, "most")
		replicas, whole := drawCluster(t)
		all := points(reverse)
		hasValue := func(v row.View) bool {
			cell, ok := v.Find(1)
			return ok && cell.Kind == row.Live && bytes.Equal(cell.Value, []byte{1})
		}
		var pages [][]byte
		for _, r := range replicas {
			stop := len(all)
			if rapid.Bool().Draw(t, "stops") {
				stop = rapid.IntRange(0, len(all)-1).Draw(t, "stop")
			}
			pages = append(pages, some(r.page(reverse, stop), hasValue))
		}
		page, open, err := Agree(pages, reverse, most)
		if err != nil || len(open) > most {
			t.Fatal(len(open), err)
		}
		agreed, stop := placedRows(t, page)
		for _, p := range pages {
			rows, _ := placedRows(t, p)
			for _, r := range agreed {
				if !slices.Contains(rows, r) {
					t.Fatalf("%+v is agreed on, and not in\n%s", r, describe(p))
				}
			}
			for _, r := range rows {
				before := order{reverse: reverse}.rowBefore(r.at.token, []byte(r.at.key), []byte(r.clustering), stop)
				isOpen := slices.ContainsFunc(open, func(o Open) bool {
					return o.Token == r.at.token && string(o.Key) == r.at.key && slices.ContainsFunc(o.Rows, func(c []byte) bool { return string(c) == r.clustering })
				})
				if before != (isOpen || slices.Contains(agreed, r)) {
					t.Fatalf("%+v: before the stop %v, open %v\n%s", r, before, isOpen, describe(page))
				}
			}
		}
		truth, _ := placedRows(t, whole.page(reverse, len(all)))
		for _, r := range agreed {
			if !slices.Contains(truth, r) {
				t.Fatalf("%+v is agreed on, and not what there is", r)
			}
		}
	})
}

// A partition with more open rows than one read takes ends the page inside it.
func TestAgreeEndsInALargePartition(t *testing.T) {
	var rows []string
	for i := range 2 * maxOpenRows {
		rows = append(rows, string([]byte{byte(i >> 8), byte(i)}))
	}
	page, open, err := Agree([][]byte{onePartition(rows...), onePartition(rows[0])}, false, 5)
	if err != nil || len(open) != 1 || len(open[0].Rows) != maxOpenRows {
		t.Fatalf("%d open, %v", len(open), err)
	}
	var r row.PageReader
	for r.Reset(page); r.Stop() == nil; {
		if event, err := r.Next(); err != nil || event == row.PageEnd {
			break
		}
	}
	if stop := r.Stop(); stop == nil || !stop.Inclusive || string(stop.Clustering) != rows[maxOpenRows+1] {
		t.Errorf("the page ends at %+v, want before row %d", stop, maxOpenRows+1)
	}
}

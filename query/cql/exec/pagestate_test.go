package exec

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

func anyPageState(t *rapid.T) *pageState {
	s := &pageState{
		statement: rapid.Uint64().Draw(t, "statement"), sawRow: rapid.Bool().Draw(t, "saw"), left: rapid.IntRange(-1, 1<<30).Draw(t, "left"),
		emitted: rapid.IntRange(0, 1<<40).Draw(t, "emitted"),
		position: row.Position{Token: vnodes.Token(rapid.Int64().Draw(t, "token")), Key: rapid.SliceOfN(rapid.Byte(), 1, 20).Draw(t, "key"),
			Done: rapid.Bool().Draw(t, "done"), Inclusive: rapid.Bool().Draw(t, "inclusive")},
	}
	if s.left < 0 {
		s.table = rapid.Uint32Range(0, 1<<31-1).Draw(t, "table")
	}
	if rapid.Bool().Draw(t, "hasClustering") {
		s.position.Clustering = rapid.SliceOfN(rapid.Byte(), 0, 20).Draw(t, "clustering")
	}
	return s
}

func TestPageStateRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := anyPageState(t)
		b := s.append(nil)
		got, err := decodePageState(b)
		if err != nil || !reflect.DeepEqual(got, s) {
			t.Fatalf("%+v\nreads back as %+v, %v", s, got, err)
		}
		// A changed bit anywhere is noticed.
		bad := bytes.Clone(b)
		bad[rapid.IntRange(0, len(b)-1).Draw(t, "at")] ^= 1 << rapid.IntRange(0, 7).Draw(t, "bit")
		for _, try := range [][]byte{bad, b[:len(b)-1], append(bytes.Clone(b), 0)} {
			_, err := decodePageState(try)
			var we *wire.Error
			if !errors.As(err, &we) || we.Code != wire.CodeInvalid || !strings.Contains(we.Message, "paging state") {
				t.Fatalf("state %x: %v", try, err)
			}
		}
	})
}

func FuzzDecodePageState(f *testing.F) {
	f.Add((&pageState{left: -1, position: row.Position{Key: []byte("k")}}).append(nil))
	f.Add((&pageState{statement: 5, left: 3, emitted: 2, sawRow: true, position: row.Position{Token: -1, Key: []byte("k"), Clustering: []byte{}}}).append(nil))
	f.Add([]byte("nonsense that is long enough"))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := decodePageState(b)
		if err != nil {
			return
		}
		again, err := decodePageState(s.append(nil))
		if err != nil || !reflect.DeepEqual(again, s) {
			t.Fatalf("%+v reads back as %+v, %v", s, again, err)
		}
	})
}

func TestPageStateCountsOnlyRowsOfItsOwnPartition(t *testing.T) {
	for key, want := range map[string]int{"entered": 1, "left out": 0} {
		sel := &plan.Select{}
		w := &walk{sel: sel, inside: true, key: []byte("entered"), sawRow: true}
		w.o = &output{sel: sel, rows: []byte{}, left: -1, emitted: 1}
		var page row.PageWriter
		page.Reset(nil)
		stop, _, err := w.page(page.Finish(&row.Position{Key: []byte(key), Clustering: []byte{1}}))
		if err != nil {
			t.Fatal(err)
		}
		if got := w.placeAt(stop); got.emitted != want || got.sawRow != (want > 0) {
			t.Errorf("a stop in the partition %q gives %+v, want %d rows", key, got, want)
		}
	}
}

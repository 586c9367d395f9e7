package storage

import (
	"encoding/binary"
	"math"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/vector/sketch"
)

func TestNearest(t *testing.T) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	vector := func(x int) []byte { return binary.BigEndian.AppendUint32(nil, math.Float32bits(float32(x))) }
	tokens := []vnodes.Token{vnodes.MinToken + 1, 0, 1, vnodes.MaxToken} // at the edges of sectors
	put := func(i, x int, timestamp int64) {
		var b row.Builder
		b.Reset()
		b.Add(row.Cell{Column: 1, Kind: row.Live, Timestamp: timestamp, Expiry: int64(100 + i), TTL: 1, Value: vector(x)})
		check(t, e.ApplyParts([]row.Mutation{{Storage: testTable, Token: tokens[i], Key: []byte{byte('a' + i)}, Rows: []row.Entry{{Fragment: b.Append(nil)}}}}))
	}
	want := func(why string, now int64, keys string) {
		t.Helper()
		rows, err := findAll(func(s *storeapi.ReadSpec) ([]byte, error) { return e.Read(t.Context(), s, nil) },
			storeapi.ReadSpec{Storage: testTable, Range: everything, Now: now, Nearest: &storeapi.Nearest{Column: 1, Measure: sketch.Euclidean, Vector: vector(0), Rows: 1, Approximate: false}})
		got := ""
		for _, r := range rows {
			got += r.key
		}
		if got != keys || err != nil {
			t.Errorf("%s: got %q, %v; want %q", why, got, err, keys)
		}
	}
	for i := range tokens {
		put(i, i, 1)
	}
	e.vectors.sketches.most = 1
	want("no memory", 1, "abcd")
	e.vectors.sketches.most = 1 << 20
	for i, key := range []string{"a", "b", "c", "d", ""} {
		want("expiry", int64(99+i), key)
	}
	check(t, e.DeleteRange(testTable, vnodes.Range{Start: vnodes.MinToken, End: -1}))
	want("a range has left", 1, "b")
	put(1, 9, 2)
	want("an update", 1, "c")
	table := e.tables.Load().kinds.get(testTable)
	noted := table.changed.Swap(nil)
	put(2, 9, 2)
	table.changed.Store(noted)
	want("a write that is visible and not noted yet", 1, "bcd")
}

package vectors_test

import (
	"encoding/binary"
	"math"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/storage/vectors"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/vector/sketch"
)

// laggingStore can show writes that it has not noted yet.
type laggingStore struct {
	vectors.Store
	lags bool
}

func (s *laggingStore) Changed(id row.StorageID, since uint64, in rowkey.Interval) ([]rowkey.Interval, uint64, bool) {
	if s.lags {
		return nil, since, true
	}
	return s.Store.Changed(id, since, in)
}

func TestNearest(t *testing.T) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	store := &laggingStore{Store: e.Vectors.Store()}
	searcher := vectors.New(vectors.Options{Store: store})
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
		rows := readAll(t, searcher.ReadNearest,
			storeapi.ReadSpec{Storage: testTable, Range: everything, Now: now, Nearest: &storeapi.Nearest{Column: 1, Measure: sketch.Euclidean, Vector: vector(0), Rows: 1, Approximate: false}})
		got := ""
		for _, r := range rows {
			got += r.key
		}
		if got != keys {
			t.Errorf("%s: got %q, want %q", why, got, keys)
		}
	}
	for i := range tokens {
		put(i, i, 1)
	}
	searcher.LimitSketches(1)
	want("no memory", 1, "abcd")
	searcher.LimitSketches(1 << 20)
	for i, key := range []string{"a", "b", "c", "d", ""} {
		want("expiry", int64(99+i), key)
	}
	check(t, e.DeleteRange(testTable, vnodes.Range{Start: vnodes.MinToken, End: -1}))
	want("a range has left", 1, "b")
	put(1, 9, 2)
	want("an update", 1, "c")
	store.lags = true
	put(2, 9, 2)
	want("a write that is visible and not noted yet", 1, "bcd")
}

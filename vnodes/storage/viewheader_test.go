package storage

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Each partition has many range tombstones, over other rows than the next partition's.
func TestAReaderOfAPastStateKeepsTheRightHeader(t *testing.T) {
	withIndexedStore(t, []storeapi.Index{plainView}, func(t *testing.T, s *indexedStore) {
		rows, partitions := 4*minCachedRanges, []string{"even", "odd"}
		clustering := func(i int) string { return fmt.Sprintf("%05d", i) }
		for parity, key := range partitions {
			header := row.EmptyHeader
			for i := range rows {
				apply(t, s.Engine, insert(testTable, key, clustering(i), 1, "a"))
				if start := clustering(i); i%2 != parity {
					deletion := row.RangeDeletion{Start: []byte(start), End: []byte(start + "z"), Timestamp: 2}
					header.Ranges = append(header.Ranges, deletion)
				}
			}
			apply(t, s.Engine, headerMutation(testTable, key, header))
		}
		if found := len(values(readAll(t, s.Engine, *withValue(plainView, "a")))); found != rows {
			t.Errorf("the view has %d rows, want %d", found, rows)
		}
		snapshot := s.db.NewSnapshot()
		defer func() { check(t, snapshot.Close()) }()
		r := rowReader{ctx: t.Context(), from: snapshot, frozen: true, core: &s.engineCore}
		r.t = s.table(testTable)
		for parity, key := range partitions {
			m := headerMutation(testTable, key, row.Header{Deletion: 3})
			apply(t, s.Engine, m)
			for i := range rows {
				check(t, r.locate(append(keys.AppendPrefix(nil, testTable, m.Token, m.Key)[keys.StorageBytes:], clustering(i)...)))
				if live := len(must(r.read(false))) > 0; live != (i%2 == parity) {
					t.Errorf("row %d of %s: live is %t", i, key, live)
				}
			}
			if r.header == nil {
				t.Errorf("the header of %s is not kept", key)
			}
		}
	})
}

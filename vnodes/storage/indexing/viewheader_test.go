package indexing_test

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Each partition has many range tombstones, over other rows than the next partition's.
func TestAReaderOfAPastStateKeepsTheRightHeader(t *testing.T) {
	withIndexedStore(t, []storeapi.Index{plainView}, func(t *testing.T, s *indexedStore) {
		rows, partitions := 4*core.MinCachedRanges, []string{"even", "odd"}
		clustering := func(i int) string { return fmt.Sprintf("%05d", i) }
		for parity, key := range partitions {
			header := row.EmptyHeader
			for i := range rows {
				Apply(t, s.Engine, Insert(TestTable, key, clustering(i), 1, "a"))
				if start := clustering(i); i%2 != parity {
					deletion := row.RangeDeletion{Start: []byte(start), End: []byte(start + "z"), Timestamp: 2}
					header.Ranges = append(header.Ranges, deletion)
				}
			}
			Apply(t, s.Engine, HeaderMutation(TestTable, key, header))
		}
		if found := len(Values(ReadAll(t, s.Engine, *withValue(plainView, "a")))); found != rows {
			t.Errorf("the view has %d rows, want %d", found, rows)
		}
		snapshot := s.DB.NewSnapshot()
		defer func() { Check(t, snapshot.Close()) }()
		r := s.NewRowReader(t.Context(), snapshot, nil)
		r.Frozen = true
		r.Table = s.Table(TestTable)
		for parity, key := range partitions {
			m := HeaderMutation(TestTable, key, row.Header{Deletion: 3})
			Apply(t, s.Engine, m)
			for i := range rows {
				Check(t, r.Locate(append(keys.AppendPrefix(nil, TestTable, m.Token, m.Key)[keys.StorageBytes:], clustering(i)...)))
				if live := len(Must(r.Read(false))) > 0; live != (i%2 == parity) {
					t.Errorf("row %d of %s: live is %t", i, key, live)
				}
			}
			if r.Header == nil {
				t.Errorf("the header of %s is not kept", key)
			}
		}
	})
}

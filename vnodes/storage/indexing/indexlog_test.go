package indexing_test

import (
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/indexing"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const setColumn row.ColumnID = 3

var setIndex = storeapi.Index{ID: 23, Table: TestTable, Column: setColumn, Term: PlainIndex.Term, ByPath: true,
	Values: func(_, _ []byte, v row.View, now int64) (paths [][]byte) {
		for i, to := v.Span(setColumn); i < to; i++ {
			if c := v.At(i); c.LiveAt(now) {
				paths = append(paths, c.Path)
			}
		}
		return paths
	}}

func changeOfElement(key string, element int, kind row.Kind, stamp int64) row.Mutation {
	return updateOfCell(key, row.Cell{Column: setColumn, Path: []byte(strconv.Itoa(element)), Kind: kind, Timestamp: stamp})
}

func TestTheSweeperReadsNoRowForANewElementOrAnInsertOfOtherColumns(t *testing.T) {
	withIndexedStore(t, []storeapi.Index{setIndex}, func(t *testing.T, s *indexedStore) {
		for element := range 3 {
			now := time.Now().UnixMicro()
			Apply(t, s.Engine, changeOfElement("k", element, row.Live, now), Insert(TestTable, "k", "c", now, "a"))
			if rows := s.after(indexing.FollowAfter); rows > 0 {
				t.Errorf("%d rows were read", rows)
			}
		}
		s.wantEntries("after three additions", 3)
		s.wantNoWalk()
	})
}

func TestAnElementThatComesAfterItsDeletionLeavesTheIndex(t *testing.T) {
	for way := range 5 {
		for _, restart := range []bool{false, true} {
			withIndexedStore(t, []storeapi.Index{setIndex}, func(t *testing.T, s *indexedStore) {
				stamp := time.Now().UnixMicro()
				if !restart {
					stamp += time.Hour.Microseconds()
				}
				ways := append(unindexing("k", stamp)[3:], changeOfElement("k", 1, row.Tombstone, stamp),
					updateOfCell("k", row.Cell{Column: setColumn, Kind: row.ComplexTombstone, Timestamp: stamp}))
				Apply(t, s.Engine, ways[way])
				if s.after(indexing.FollowAfter); restart {
					s.reopen()
				}
				Apply(t, s.Engine, changeOfElement("k", 1, row.Live, stamp))
				s.after(indexing.FollowAfter)
				s.wantEntries("way "+strconv.Itoa(way), 0)
			})
		}
	}
}

func TestTheSweeperComputesNoTermsOfAnUnchangedColumn(t *testing.T) {
	var computed atomic.Int64
	withIndexedStore(t, []storeapi.Index{setIndex, wordIndex(30, &computed)}, func(t *testing.T, s *indexedStore) {
		Apply(t, s.Engine, Insert(TestTable, "k", "c", 1, "two words"), changeOfElement("k", 1, row.Live, 1))
		s.after(indexing.FollowAfter)
		computed.Store(0)
		Apply(t, s.Engine, changeOfElement("k", 1, row.Tombstone, 2))
		s.after(indexing.FollowAfter)
		if left := Stored(t, s.Engine, setIndex.ID); left > 0 || computed.Load() > 0 {
			t.Errorf("%d elements are left, and %d words were computed", left, computed.Load())
		}
	})
}

// An audit computes all entries from the rows, without regard to what was written.
func TestAfterEachEpochTheIndexesAgreeWithAnAudit(t *testing.T) {
	for i, indexes := range [][]storeapi.Index{{setIndex}, {setIndex, PlainIndex}, {setIndex, PlainIndex, rowReadingIndex}} {
		withIndexedStore(t, indexes, func(t *testing.T, s *indexedStore) {
			random := rand.New(rand.NewPCG(*Seed, uint64(i)))
			for epoch := 0; epoch < 100 && !t.Failed(); epoch++ {
				for range 1 + random.IntN(4) {
					key, element := strconv.Itoa(random.IntN(2)), random.IntN(4)
					stamp := time.Now().Add(time.Duration(random.IntN(5)-2) * indexing.FollowAfter).UnixMicro()
					addition := changeOfElement(key, element, row.Live, stamp)
					writes := append(unindexing(key, stamp), addition, addition, addition, addition,
						changeOfElement(key, element, row.Tombstone, stamp),
						updateOfCell(key, row.Cell{Column: row.Marker, Timestamp: stamp}),
						Insert(TestTable, key, "c", stamp, strconv.Itoa(element)))
					Apply(t, s.Engine, writes[random.IntN(len(writes))])
				}
				s.after(indexing.FollowAfter)
				for _, x := range indexes {
					wantAudit(t, s.Engine, x, false, [3]int{Stored(t, s.Engine, x.ID), 0, 0})
				}
			}
		})
	}
}

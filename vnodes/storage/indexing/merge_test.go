package indexing_test

import (
	"bytes"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/indexing"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// wordIndex has a term for each word of column 1, and counts the terms that it computes.
func wordIndex(id row.StorageID, computed *atomic.Int64) storeapi.Index {
	x := PlainIndex
	x.ID = id
	x.Values = func(_, _ []byte, v row.View, _ int64) (list [][]byte) {
		if cell, ok := v.Find(x.Column); ok {
			list = bytes.Fields(cell.Value)
		}
		computed.Add(int64(len(list)))
		return list
	}
	return x
}

func textOf(prefix string, words int) string {
	var text strings.Builder
	for i := range words {
		text.WriteString(" " + prefix + strconv.Itoa(i))
	}
	return text.String()
}

const textRows, textWords = 20, 200

// replaceTextsUnfollowed leaves as many stale entries as live ones to a walk.
func (s *indexedStore) replaceTextsUnfollowed() {
	s.write(0, textRows, insertOfStatus(1, textOf("old", textWords)))
	s.write(0, textRows, insertOfStatus(2, textOf("new", textWords)))
	s.reopen()
}

func TestAWalkReadsEachRowOnceForAllItsTerms(t *testing.T) {
	var computed atomic.Int64
	withIndexedStore(t, []storeapi.Index{wordIndex(30, &computed)}, func(t *testing.T, s *indexedStore) {
		s.replaceTextsUnfollowed()
		if rows := s.after(indexing.WalkEvery + time.Second); rows != textRows {
			t.Errorf("%d rows were read, want %d", rows, textRows)
		}
		s.wantEntries("after the walk", textRows*textWords)
		s.wantNoWalk()
	})
}

func TestWalksOfManyTermsTakeTurnsAndSurviveARestart(t *testing.T) {
	defer func(was int) { *indexing.MergedTermBytes = was }(*indexing.MergedTermBytes)
	*indexing.MergedTermBytes = textWords * indexing.MergedTermOverhead // a part of the terms, and several steps
	var computed atomic.Int64
	indexes := []storeapi.Index{wordIndex(30, &computed), wordIndex(31, &computed), wordIndex(32, &computed)}
	withIndexedStore(t, indexes, func(t *testing.T, s *indexedStore) {
		s.replaceTextsUnfollowed()
		halfway, steps, paused := make(chan struct{}), 0, false
		defer Must(fault.Enable("storage/entry-looked", func() error {
			merges := 0
			for _, x := range s.Tables.Load().Indexes {
				merges += min(len(indexing.WalkOf(x).Merge().Heads()), 1)
			}
			if merges > 1 {
				t.Errorf("%d merges at once", merges)
			}
			if steps++; steps >= 10 && merges == 1 && !paused {
				paused = true
				close(halfway)
				time.Sleep(time.Second)
			}
			return nil
		}))()
		<-halfway
		s.reopen()
		s.after(time.Second)
		s.wantEntries("after the walks", textRows*textWords)
		s.wantNoWalk()
	})
}

func TestAnAuditComputesTheTermsOfARowOnceForAllItsEntries(t *testing.T) {
	var computed atomic.Int64
	x, entries := wordIndex(30, &computed), textRows*textWords
	withIndexedStore(t, []storeapi.Index{x}, func(t *testing.T, s *indexedStore) {
		s.replaceTextsUnfollowed()
		wantAudit(t, s.Engine, x, false, [3]int{entries, 0, entries})
		lower, upper := keys.TableSpan(x.ID)
		Check(t, s.DB.DeleteRange(lower, upper, pebble.NoSync))
		computed.Store(0)
		wantAudit(t, s.Engine, x, true, [3]int{entries, entries, 0})
		if n := int(computed.Load()); n > 3*entries {
			t.Errorf("%d terms were computed for %d entries", n, entries)
		}
		wantAudit(t, s.Engine, x, false, [3]int{entries, 0, 0})
	})
}

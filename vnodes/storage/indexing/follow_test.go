package indexing_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/indexing"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// rowReadingIndex is PlainIndex, kept as a sorted index is.
var rowReadingIndex = storeapi.Index{ID: 22, Table: TestTable, Term: PlainIndex.Term, ReadsRows: true,
	Touches: func(fragment row.View) bool {
		_, has := fragment.Find(PlainIndex.Column)
		return has
	},
	Values: func(_, _ []byte, v row.View, now int64) [][]byte {
		return (&core.Index{Index: PlainIndex}).ValuesOf(nil, nil, nil, v, now)
	}}

var sweptIndexes = []storeapi.Index{PlainIndex, plainView, rowReadingIndex}

func sweepWholeIndex(t *testing.T, e *storage.Engine, id row.StorageID) {
	s := indexing.NewIndexSweep(t.Context(), &e.Indexes)
	var merge indexing.TermMerge
	for from, end := keys.TableSpan(id); !bytes.Equal(from, end); {
		entries, next, err := s.NextEntries(e.Tables.Load().Indexes[id], from, &merge)
		Check(t, err)
		Check(t, s.RemoveStale(id, entries))
		from = next
	}
}

// indexedStore is an engine with indexes, in virtual time.
type indexedStore struct {
	*storage.Engine
	t       *testing.T
	device  disk.Device
	fs      disk.FS
	indexes []storeapi.Index
}

func withIndexedStore(t *testing.T, indexes []storeapi.Index, test func(*testing.T, *indexedStore)) {
	synctest.Test(t, func(t *testing.T) {
		s := &indexedStore{t: t, indexes: indexes}
		s.device.Only = func(name string) bool { return strings.HasSuffix(name, ".sst") }
		s.fs = s.device.Wrap(disk.Memory())
		s.reopen()
		defer func() { Check(t, s.Close()) }()
		s.Indexes.NoteMissed(s.Table(TestTable), core.MissedMany) // a new index has its walk sooner
		s.after(indexing.WalkDelay(0, 1))
		test(t, s)
	})
}

func (s *indexedStore) reopen() {
	if s.Engine != nil {
		Check(s.t, s.Close())
	}
	s.Engine = Must(storage.Open(core.Options{FS: s.fs, Dir: "data", CacheBytes: 256 << 20, Fatal: func(err error) { s.t.Error(err) }}))
	Check(s.t, SetIndexes(s.Engine, s.indexes...))
	synctest.Wait()
}

// after lets time pass, and returns how many rows the sweeper has read since the last call.
func (s *indexedStore) after(d time.Duration) int {
	time.Sleep(d)
	synctest.Wait()
	return int(s.Indexes.RowsChecked().Swap(0))
}

func (s *indexedStore) write(from, to int, mutation func(key string) row.Mutation) {
	var ms []row.Mutation
	for i := from; i < to; i++ {
		ms = append(ms, mutation(strconv.Itoa(i)))
	}
	Apply(s.t, s.Engine, ms...)
}

func (s *indexedStore) wantEntries(when string, want int) {
	s.t.Helper()
	for _, x := range s.indexes {
		if n := Stored(s.t, s.Engine, x.ID); n != want {
			s.t.Errorf("%s: index %d has %d entries, want %d", when, x.ID, n, want)
		}
	}
}

func (s *indexedStore) wantNoWalk() {
	s.t.Helper()
	for id, x := range s.Tables.Load().Indexes {
		if w := indexing.WalkOf(x); !w.Loaded() || w.Missed().Load() > 0 || w.From() != nil {
			s.t.Errorf("index %d waits for a walk", id)
		}
	}
}

func insertOfStatus(stamp int64, value string) func(string) row.Mutation {
	return func(key string) row.Mutation { return Insert(TestTable, key, "c", stamp, value) }
}

func updateOfCell(key string, cell row.Cell) row.Mutation {
	var b row.Builder
	b.Add(cell)
	return RowMutation(TestTable, key, "c", b.Append(nil))
}

// unindexing returns the ways to take the value "a" from a row. The first two give it another.
func unindexing(key string, stamp int64) []row.Mutation {
	var deletion row.Builder
	deletion.Delete(stamp)
	ranges := []row.RangeDeletion{{Start: []byte("b"), End: []byte("d"), Timestamp: stamp}}
	return []row.Mutation{
		Insert(TestTable, key, "c", stamp, "b"),
		updateOfCell(key, row.Cell{Column: 1, Timestamp: stamp, Value: []byte("b")}),
		updateOfCell(key, row.Cell{Column: 1, Timestamp: stamp, Kind: row.Tombstone}),
		RowMutation(TestTable, key, "c", deletion.Append(nil)),
		HeaderMutation(TestTable, key, row.Header{Deletion: row.NoDeletion, Ranges: ranges}),
		HeaderMutation(TestTable, key, row.Header{Deletion: stamp}),
	}
}

func TestTheSweeperFollowsEachKindOfWrite(t *testing.T) {
	for way := range unindexing("", 0) {
		for _, x := range sweptIndexes {
			withIndexedStore(t, []storeapi.Index{x}, func(t *testing.T, s *indexedStore) {
				s.write(0, 1000, insertOfStatus(1, "a"))
				s.after(indexing.FollowAfter)
				s.write(1000, 1050, insertOfStatus(1, "a")) // these change within their epoch
				s.write(950, 1050, func(key string) row.Mutation { return unindexing(key, 2)[way] })
				Check(t, s.DB.Flush()) // it merges the old rows away
				rows, want := s.after(indexing.FollowAfter), 950
				if way < 2 {
					want = 1050
				}
				s.wantEntries("way "+strconv.Itoa(way), want)
				if s.wantNoWalk(); rows > 350 {
					t.Errorf("way %d, index %d: %d rows were read for 100 changes", way, x.ID, rows)
				}
			})
		}
	}
}

func TestTheSweeperFollowsInsertsThatComeAfterTheirDeletion(t *testing.T) {
	for way := 3; way < len(unindexing("", 0)); way++ {
		withIndexedStore(t, sweptIndexes, func(t *testing.T, s *indexedStore) {
			s.write(0, 50, func(key string) row.Mutation { return unindexing(key, 2)[way] })
			s.after(indexing.FollowAfter)
			s.write(0, 50, insertOfStatus(1, "a"))
			s.after(indexing.FollowAfter)
			s.wantEntries("way "+strconv.Itoa(way), 0)
		})
	}
}

func TestOneOverwriteAmongManyInsertsIsFollowed(t *testing.T) {
	withIndexedStore(t, sweptIndexes, func(t *testing.T, s *indexedStore) {
		s.write(500, 501, insertOfStatus(1, "a"))
		s.after(indexing.FollowAfter)
		s.write(0, 1000, insertOfStatus(2, "b"))
		s.after(indexing.FollowAfter)
		s.wantEntries("after an epoch", 1000)
		s.wantNoWalk()
	})
}

func TestAnOverwriteAmongUnfollowedInsertsLeadsToAWalk(t *testing.T) {
	withIndexedStore(t, sweptIndexes[:1], func(t *testing.T, s *indexedStore) {
		s.write(50, 51, insertOfStatus(1, "a"))
		s.after(indexing.FollowAfter)
		s.write(0, 100, insertOfStatus(2, "b"))
		s.reopen()
		s.after(indexing.WalkEvery + time.Second)
		s.wantEntries("after an hour", 100)
	})
}

// docs/developing/indexes.md states these times.
func TestAMissedChangeWaitsForAWalkAtMostAnHourOrADay(t *testing.T) {
	for entries, most := range map[int64]time.Duration{0: time.Hour, 300_000: time.Hour, 1 << 36: 24 * time.Hour} {
		if delay := indexing.WalkDelay(entries, 1); delay > most {
			t.Errorf("an index of %d entries waits %v", entries, delay)
		}
	}
}

func TestTheSweeperComputesTheTermsOfARowOnceForAllItsEntries(t *testing.T) {
	var computed atomic.Int64
	words := wordIndex(PlainIndex.ID, &computed)
	withIndexedStore(t, []storeapi.Index{words}, func(t *testing.T, s *indexedStore) {
		const count = 5 * core.MaxStaleEntries
		text := textOf("w", count)
		for stamp := range int64(2) {
			computed.Store(0)
			s.write(0, 1, insertOfStatus(1+stamp, text+" edit"+strconv.FormatInt(stamp, 10)))
			s.after(indexing.FollowAfter)
		}
		if s.wantEntries("after an edit", count+1); computed.Load() > 5*count {
			t.Errorf("an edit of %d words has computed %d terms", count, computed.Load())
		}
	})
}

func TestManyChangesAreFollowedAtOnce(t *testing.T) {
	withIndexedStore(t, sweptIndexes[:1], func(t *testing.T, s *indexedStore) {
		deletion := func(key string) row.Mutation { return unindexing(key, 2)[5] }
		s.write(0, indexing.EpochChanges, insertOfStatus(1, "a"))
		s.write(1, indexing.EpochChanges, deletion)
		s.after(0)
		s.wantEntries("before the last change", indexing.EpochChanges)
		s.write(0, 1, deletion)
		s.after(0)
		if s.wantEntries("after it", 0); s.Indexes.Changes().Backlog() != 0 {
			t.Errorf("a backlog of %d is left", s.Indexes.Changes().Backlog())
		}
	})
}

func TestStaleEntriesGoWhileTheirReadGoesOn(t *testing.T) {
	for _, x := range sweptIndexes[:2] {
		withIndexedStore(t, []storeapi.Index{x}, func(t *testing.T, s *indexedStore) {
			rows := 10 * core.StaleHandover
			s.coldRows(rows, rows, time.Millisecond)
			ReadAll(t, s.Engine, *withValue(x, "a"))
			if n := int(s.Indexes.RowsChecked().Load()); n < rows/2 {
				t.Errorf("index %d: %d of %d entries were checked during the read", x.ID, n, rows)
			}
		})
	}
}

func TestTheSweeperFollowsStatics(t *testing.T) {
	x := PlainIndex
	x.Static = true
	withIndexedStore(t, []storeapi.Index{x}, func(t *testing.T, s *indexedStore) {
		for stamp, value := range []string{"a", "b"} {
			cells := updateOfCell("k", row.Cell{Column: 1, Timestamp: int64(stamp), Value: []byte(value)}).Rows[0].Fragment
			Apply(t, s.Engine, HeaderMutation(TestTable, "k", row.Header{Deletion: row.NoDeletion, Static: cells}))
			s.after(indexing.FollowAfter)
			s.wantEntries(value, 1)
		}
	})
}

func TestAnInsertCostsTheSweeperOneLookupAndAnotherColumnNone(t *testing.T) {
	ofKey := storeapi.Index{
		ID: rowReadingIndex.ID + 1, Table: TestTable, Term: PlainIndex.Term, Touches: func(row.View) bool { return false },
		Values: func(key, _ []byte, _ row.View, _ int64) [][]byte { return [][]byte{key} },
	}
	withIndexedStore(t, []storeapi.Index{PlainIndex, plainView, rowReadingIndex, ofKey}, func(t *testing.T, s *indexedStore) {
		s.write(0, 5000, insertOfStatus(1, "a"))
		if rows := s.after(indexing.FollowAfter); rows > 5000 {
			t.Errorf("%d rows were read for 5000 inserts", rows)
		}
		s.write(0, 100, func(key string) row.Mutation { return updateOfCell(key, row.Cell{Column: 2, Timestamp: 2}) })
		rows := s.after(indexing.FollowAfter)
		s.reopen()
		if s.wantNoWalk(); rows > 0 {
			t.Errorf("%d rows were read for another column and a restart", rows)
		}
	})
}

func TestAWalkTakesWhatWasNotFollowedAndResumes(t *testing.T) {
	withIndexedStore(t, sweptIndexes[:1], func(t *testing.T, s *indexedStore) {
		rows, steps := 4*indexing.WalkEntries, 0
		s.write(0, rows, insertOfStatus(1, "c"))
		s.write(0, rows, func(key string) row.Mutation { return unindexing(key, 2)[1] })
		s.reopen()
		halfway := make(chan struct{})
		defer Must(fault.Enable("storage/entry-looked", func() error {
			if steps++; steps == 2 { // the live entries come first
				close(halfway)
				time.Sleep(time.Second)
			}
			return nil
		}))()
		<-halfway
		s.reopen()
		if n := s.after(time.Second); n != rows/2 {
			t.Errorf("%d rows were read after the restart, want %d", n, rows/2)
		}
		s.wantEntries("after the walk", rows)
	})
}

func TestTheEntriesOfFreedValuesGo(t *testing.T) {
	withIndexedStore(t, sweptIndexes, func(t *testing.T, s *indexedStore) {
		Apply(t, s.Engine, updateOfCell("k", row.Cell{Column: 1, Timestamp: 1, Value: []byte("a"), TTL: 5, Expiry: 10}))
		s.after(indexing.FollowAfter)
		s.wantEntries("expired", 1)
		unpaced := func(context.Context, int) error { return nil }
		Must(s.Sweep(t.Context(), TestTable, row.Purge{Horizon: row.NoDeletion, FreeUpTo: 20}, 20e6, 0, unpaced))
		s.after(indexing.WalkEvery)
		s.wantEntries("freed", 0)
	})
}

func TestTheFirstReadOfAQueueSkipsItsRemovedEntries(t *testing.T) {
	withIndexedStore(t, sweptIndexes[:2], func(t *testing.T, s *indexedStore) {
		const epochs = 3
		s.write(0, epochs*core.MaxStaleEntries+1, insertOfStatus(1, "a"))
		old := s.NewPin(nil) // it keeps Pebble's tombstones from compactions
		defer func() { _ = old.Close() }()
		for i := range epochs {
			s.write(i*core.MaxStaleEntries, (i+1)*core.MaxStaleEntries, func(key string) row.Mutation { return unindexing(key, 2)[3] })
			s.after(indexing.FollowAfter)
		}
		for _, x := range s.indexes {
			before := s.Counts.Steps.Load()
			got := Values(ReadAll(t, s.Engine, *withValue(x, "a")))
			if steps := s.Counts.Steps.Load() - before; len(got) != 1 || steps > 100 {
				t.Errorf("index %d: %q in %d steps", x.ID, got, steps)
			}
		}
	})
}

func TestAReadAfterSomeThousandRemovalsWaitsForNoDisk(t *testing.T) {
	withIndexedStore(t, sweptIndexes[:1], func(t *testing.T, s *indexedStore) {
		s.write(0, 4000, insertOfStatus(1, "a"))
		s.after(indexing.FollowAfter)
		s.reopen()
		s.write(0, 4000, func(key string) row.Mutation { return unindexing(key, 2)[1] })
		s.after(indexing.FollowAfter)
		s.device.Reads.Take()
		found := Values(ReadAll(t, s.Engine, *withValue(PlainIndex, "a")))
		if reads := s.device.Reads.Take().Calls; len(found) > 0 || reads > 3 {
			t.Errorf("%d rows in %d reads", len(found), reads)
		}
	})
}

// coldRows writes rows of a block each, changes the value of some, and restarts before the sweeper has followed.
func (s *indexedStore) coldRows(rows, changed int, delay time.Duration) {
	s.write(0, rows, insertOfStatus(1, "a"))
	s.write(0, rows, func(key string) row.Mutation {
		return updateOfCell(key, row.Cell{Column: 2, Timestamp: 1, Value: make([]byte, core.BlockBytes)})
	})
	s.write(0, changed, insertOfStatus(2, "b"))
	s.reopen()
	s.device.Reads.Delay(delay)
	s.device.Reads.Take()
}

func TestAnIndexReadOverlapsItsDiskReads(t *testing.T) {
	const rows, delay = 200, 5 * time.Millisecond
	ranged := withValue(PlainIndex, "")
	ranged.Between = &storeapi.Between{}
	for i, spec := range []*storeapi.ReadSpec{withValue(PlainIndex, "a"), withValue(plainView, "a"), ranged} {
		withIndexedStore(t, sweptIndexes[:2], func(t *testing.T, s *indexedStore) {
			s.coldRows(rows, 0, delay)
			spec.ByteLimit = 1 << 30
			began := time.Now()
			cold := ReadAll(t, s.Engine, *spec)
			waits, reads := time.Since(began)/delay, s.device.Reads.Take()
			if waits > rows/6 || reads.MaxInFlight < 15 || reads.Calls > rows+20 { // a row's read may load the next block
				t.Errorf("read %d: %d waits, %+v", i, waits, reads)
			}
			if len(Values(cold)) != rows || !slices.Equal(cold, ReadAll(t, s.Engine, *spec)) {
				t.Errorf("read %d: the cold and the cached result differ", i)
			}
			s.reopen()
			spec.TimeLimit = 7 * delay
			if _, stop := ParsePage(t, Must(s.Read(t.Context(), spec, nil))); stop == nil {
				t.Errorf("read %d: the page has not ended in time", i)
			}
			if !slices.Equal(Values(cold), Values(ReadAll(t, s.Engine, *spec))) {
				t.Errorf("read %d: short pages have other rows", i)
			}
		})
	}
}

// The read must not step through the blocks between its rows, which no wave loads.
func TestScatteredRowsOfAnIndexAreReadInWaves(t *testing.T) {
	const rows, matches, delay = 1500, 150, 5 * time.Millisecond
	for _, x := range sweptIndexes[:2] {
		withIndexedStore(t, []storeapi.Index{x}, func(t *testing.T, s *indexedStore) {
			s.coldRows(rows, matches, delay)
			spec := withValue(x, "b")
			spec.ByteLimit = 1 << 30
			began := time.Now()
			found := len(Values(ReadAll(t, s.Engine, *spec)))
			if waits := time.Since(began) / delay; found != matches || waits > matches/3 {
				t.Errorf("index %d: %d rows in %d waits", x.ID, found, waits)
			}
		})
	}
}

func TestAReadThatTimesOutReportsItsStaleEntries(t *testing.T) {
	for _, x := range sweptIndexes[:2] {
		withIndexedStore(t, []storeapi.Index{x}, func(t *testing.T, s *indexedStore) {
			s.coldRows(200, 200, time.Millisecond)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
			defer cancel()
			if _, err := s.Read(ctx, withValue(x, "a"), nil); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatal(err)
			}
			if s.after(time.Second); Stored(t, s.Engine, x.ID) == 400 {
				t.Errorf("index %d has all its stale entries", x.ID)
			}
		})
	}
}

// Each writer takes a value from its row and gives it back, while the indexes are swept without a pause.
func TestTheSweeperRemovesNoLiveEntry(t *testing.T) {
	e := OpenTest(t, disk.Memory())
	defer func() { Check(t, e.Close()) }()
	Check(t, SetIndexes(e, sweptIndexes...))
	defer Must(fault.Enable("storage/entry-looked", func() error { runtime.Gosched(); return nil }))()
	var all sync.WaitGroup
	var writers atomic.Int32
	for seed := range uint64(4) {
		writers.Add(1)
		all.Go(func() {
			defer writers.Add(-1)
			random, key := rand.New(rand.NewPCG(seed, 0)), strconv.Itoa(int(seed))
			own := func(found string) bool { return found == key+"/c=a" || found == "a/"+key+"c=a" }
			for stamp := int64(0); stamp < 400 && !t.Failed(); stamp += 2 {
				ways := unindexing(key, stamp)
				Apply(t, e, ways[random.IntN(len(ways))])
				Apply(t, e, Insert(TestTable, key, "c", stamp+1, "a"))
				if random.IntN(32) == 0 {
					Must(e.DB.AsyncFlush())
				}
				for _, x := range sweptIndexes {
					if runtime.Gosched(); !slices.ContainsFunc(Values(ReadAll(t, e, *withValue(x, "a"))), own) {
						t.Errorf("seed %d, timestamp %d: index %d has lost the row", seed, stamp, x.ID)
					}
				}
			}
		})
	}
	for i := 0; writers.Load() > 0; i++ {
		sweepWholeIndex(t, e, sweptIndexes[i%len(sweptIndexes)].ID)
		runtime.Gosched()
	}
	all.Wait()
}

package core_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// bothModes runs a test in each mode.
func bothModes(t *testing.T, test func(t *testing.T, mode core.SyncMode)) {
	for mode, name := range map[core.SyncMode]string{core.SyncBatch: "batch", core.SyncPeriodic: "periodic"} {
		t.Run(name, func(t *testing.T) { test(t, mode) })
	}
}

// randomRow is a row with cells of some columns, deletions, expiring cells and collections' elements among them.
func randomRow(rng *rand.Rand) []byte {
	var b row.Builder
	if rng.IntN(8) == 0 {
		b.Delete(rng.Int64N(40) + 1)
	}
	for column := row.ColumnID(0); column < 6; column++ {
		c := row.Cell{Column: column, Timestamp: rng.Int64N(40) + 1, Value: bytes.Repeat([]byte{byte(rng.Int())}, rng.IntN(60))}
		switch rng.IntN(8) {
		case 0:
			c.Kind, c.Value = row.Tombstone, nil
		case 1:
			c.Expiry, c.TTL = TestNow+rng.Int64N(5), 10
		case 2:
			c.Kind, c.Value = row.ComplexTombstone, nil
		case 3:
			c.Path = []byte{byte(rng.IntN(3))}
		case 4, 5:
			continue
		}
		b.Add(c)
	}
	return b.Append(nil)
}

// TestRowCacheFollowsWrites: a row that was cached once stays at hand, with what any reader of the memtables gets, whatever rows are written.
func TestRowCacheFollowsWrites(t *testing.T) {
	bothModes(t, func(t *testing.T, mode core.SyncMode) {
		e := OpenTest(t, disk.Crashable(), func(o *core.Options) { o.Sync, o.RowBytes = mode, 4<<20 })
		defer func() { Check(t, e.Close()) }()
		rng := rand.New(rand.NewPCG(5, uint64(mode)))
		keys, clusterings := []string{"a", "b\x00", "long key"}, []string{"", "1", "2\x00"}
		for _, key := range keys {
			for _, clustering := range clusterings {
				readOne(t, e, key, clustering) // there is no such row yet
			}
		}
		for range 600 {
			var ms []row.Mutation
			for range 1 + rng.IntN(3) {
				m := RowMutation(TestTable, keys[rng.IntN(len(keys))], clusterings[rng.IntN(len(clusterings))], randomRow(rng))
				m.Rows = append(m.Rows, row.Entry{Clustering: []byte(clusterings[rng.IntN(len(clusterings))] + "3"), Fragment: randomRow(rng)})
				ms = append(ms, m)
			}
			Apply(t, e, ms...)
			spec := oneRowOf(TestTable, keys[rng.IntN(len(keys))], clusterings[rng.IntN(len(clusterings))])
			got, ok := e.ReadCached(&spec, nil)
			s := e.NewSnapshot()
			want, err := s.Read(context.Background(), &spec, nil)
			Check(t, errors.Join(err, s.Close()))
			if ok && !bytes.Equal(got, want) {
				t.Fatalf("%+v: the cache gives %x; the memtable %x", spec, got, want)
			}
			if !ok {
				readOne(t, e, string(spec.Key), string(spec.Slices[0].Start)) // written maxUnread times since somebody asked
			}
		}
		hits, misses, _ := e.Rows().Figures()
		if misses > hits/4 {
			t.Errorf("%d hits, %d misses: the cache did not follow", hits, misses)
		}
	})
}

// TestRowCacheEndsWithAHeader: what merging a row can't express ends the partition's entries, and an entry with a header is not merged into.
func TestRowCacheEndsWithAHeader(t *testing.T) {
	bothModes(t, func(t *testing.T, mode core.SyncMode) {
		e := OpenTest(t, disk.Crashable(), func(o *core.Options) { o.Sync = mode })
		defer func() { Check(t, e.Close()) }()
		Apply(t, e, Insert(TestTable, "k", "a", 1, "v"))
		readOne(t, e, "k", "a")
		both := HeaderMutation(TestTable, "k", row.Header{Deletion: 5})
		both.Rows = Insert(TestTable, "k", "a", 4, "w").Rows
		Apply(t, e, both)
		if atHand(e, "k", "a") {
			t.Error("given though its partition was deleted")
		}
		readOne(t, e, "k", "a")
		if !atHand(e, "k", "a") {
			t.Fatal("not kept")
		}
		Apply(t, e, Insert(TestTable, "k", "a", 3, "covered by the header"))
		if atHand(e, "k", "a") {
			t.Error("merged as if there were no header")
		}
	})
}

// TestRowCacheForgetsWhatIsOnlyWritten: an entry follows so many writes that nobody asks for, and no more.
func TestRowCacheForgetsWhatIsOnlyWritten(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	readOne(t, e, "k", "a")
	for i := range int64(3 * core.MaxUnread) {
		Apply(t, e, Insert(TestTable, "k", "a", i+1, "v"))
		if !atHand(e, "k", "a") {
			t.Fatalf("forgotten after %d writes, though it is asked for", i+1)
		}
	}
	for i := range int64(core.MaxUnread + 1) {
		Apply(t, e, Insert(TestTable, "k", "a", 100+i, "v"))
	}
	if atHand(e, "k", "a") {
		t.Errorf("kept over %d writes that nobody asked for", core.MaxUnread+1)
	}
}

// heldEnd is an engine with a cached row a of partition k, whose write of time 2 is synced, but has not ended: the sync waiter is held up by who wrote before.
func heldEnd(t *testing.T, second ...row.Mutation) (e *storage.Engine, release func()) {
	t.Helper()
	e = OpenTest(t, disk.Crashable())
	Apply(t, e, Insert(TestTable, "k", "a", 1, "v"), Insert(TestTable, "k", "b", 1, "v"))
	readOne(t, e, "k", "a")
	readOne(t, e, "k", "b")
	held, free := make(chan struct{}), make(chan struct{})
	e.Apply([]row.Mutation{Insert(TestTable, "other", "a", 1, "v")}, func(error) { close(held); <-free })
	<-held
	done := make(chan error, 1)
	e.Apply(second, func(err error) { done <- err })
	var once sync.Once
	release = func() { once.Do(func() { close(free); Check(t, <-done) }) }
	t.Cleanup(func() {
		release()
		Check(t, e.Close())
	})
	return e, release
}

// TestReadsDontRunAheadOfTheRowCache: a read that saw a write in the memtable returns only when the cache has the write, or the row would go back for who reads next.
func TestReadsDontRunAheadOfTheRowCache(t *testing.T) {
	e, release := heldEnd(t, Insert(TestTable, "k", "a", 2, "w"))
	specs := []storeapi.ReadSpec{oneRowOf(TestTable, "k", "a"), Partition(TestTable, "k"), {Storage: TestTable, Range: Everything}}
	for i := range specs {
		if page, err := e.Read(Brief(t), &specs[i], nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("read %d shows %d, %v, while the cache gives %d", i, newest(t, page), err, newestAtHand(t, e, "k", "a"))
		}
	}
	if got := newestAtHand(t, e, "k", "a"); got != 1 {
		t.Errorf("the cache gives %d before the write has ended", got)
	}
	release()
	for i := range specs {
		page, err := e.Read(context.Background(), &specs[i], nil)
		Check(t, err)
		if got := newest(t, page); got != 2 {
			t.Errorf("read %d shows %d", i, got)
		}
	}
	if got := newestAtHand(t, e, "k", "a"); got != 2 {
		t.Errorf("the cache gives %d after the write has ended", got)
	}
}

// TestRowCacheShowsAWriteWhole: of a write's rows none is given before all are followed, and then all are.
func TestRowCacheShowsAWriteWhole(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	rows := []string{"a", "b", "c"}
	m := Insert(TestTable, "k", rows[0], 2, "w")
	for _, r := range rows {
		readOne(t, e, "k", r)
		m.Rows = append(m.Rows, row.Entry{Clustering: []byte(r), Fragment: m.Rows[0].Fragment})
	}
	w := new(core.Write)
	Check(t, e.Prepare(w, []row.Mutation{m}))
	ticket := e.Rows().Followed().Load() + 1
	e.Rows().Follow(w, ticket)
	for _, r := range rows {
		if atHand(e, "k", r) {
			t.Errorf("row %s is given before the write is followed whole", r)
		}
	}
	e.Rows().Followed().Store(ticket)
	for _, r := range rows {
		if got := newestAtHand(t, e, "k", r); got != 2 {
			t.Errorf("row %s: %d", r, got)
		}
	}
	w.Drop()
}

// TestRowCacheNeverGoesBackByItself: who reads rows of one partition by the cache alone sees no row of an older write after one of a newer.
func TestRowCacheNeverGoesBackByItself(t *testing.T) {
	bothModes(t, func(t *testing.T, mode core.SyncMode) {
		e := OpenTest(t, disk.Crashable(), func(o *core.Options) { o.Sync = mode })
		defer func() { Check(t, e.Close()) }()
		rows := []string{"a", "b", "c", "d", "e", "f", "g", "h"}
		stop := make(chan struct{})
		var all sync.WaitGroup
		for range 2 {
			all.Go(func() {
				for n, last := 0, int64(0); ; n++ {
					select {
					case <-stop:
						return
					default:
					}
					spec := oneRowOf(TestTable, "k", rows[(n*5+n/8)%len(rows)])
					page, ok := e.ReadCached(&spec, nil)
					if !ok {
						var err error
						if page, err = e.Read(context.Background(), &spec, nil); err != nil {
							t.Error(err)
							return
						}
					}
					got := newest(t, page)
					if got < last {
						t.Errorf("row %s shows the write of time %d after another row showed that of %d", spec.Slices[0].Start, got, last)
						return
					}
					last = got
				}
			})
		}
		for i := range int64(400) {
			m := Insert(TestTable, "k", rows[0], i+1, "v")
			for _, r := range rows[1:] {
				m.Rows = append(m.Rows, row.Entry{Clustering: []byte(r), Fragment: m.Rows[0].Fragment})
			}
			Apply(t, e, m)
		}
		close(stop)
		all.Wait()
	})
}

// BenchmarkFollow is a write of one field of ten to a cached row of 1 KB: what following costs.
func BenchmarkFollow(b *testing.B) {
	for _, cached := range []bool{false, true} {
		b.Run(fmt.Sprint("cached=", cached), func(b *testing.B) {
			e := OpenTest(b, disk.Crashable(), func(o *core.Options) { o.Sync = core.SyncPeriodic })
			defer func() { Check(b, e.Close()) }()
			whole := make([]row.Cell, 10)
			for i := range whole {
				whole[i] = row.Cell{Column: row.ColumnID(i + 1), Timestamp: 1, Value: bytes.Repeat([]byte("v"), 100)}
			}
			fragment := func(cells ...row.Cell) []byte {
				var builder row.Builder
				for _, c := range cells {
					builder.Add(c)
				}
				return builder.Append(nil)
			}
			Apply(b, e, RowMutation(TestTable, "k", "", fragment(whole...)))
			spec, now, buf := oneRowOf(TestTable, "k", ""), int64(1), []byte(nil)
			if cached {
				_, err := e.Read(context.Background(), &spec, nil)
				Check(b, err)
			}
			for b.Loop() {
				now++
				cell := whole[now%10]
				cell.Timestamp = now
				Apply(b, e, RowMutation(TestTable, "k", "", fragment(cell)))
				if cached {
					buf, _ = e.ReadCached(&spec, buf)
				}
			}
		})
	}
}

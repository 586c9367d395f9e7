package vectors_test

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/vectors"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/vector/sketch"
)

const (
	vectorIndexID  = row.StorageID(20)
	testDimensions = 12
)

// vectorTable is a table with a vector index, and the vectors that it should have. Row n is in partition n/4.
type vectorTable struct {
	t       *testing.T
	e       *storage.Engine
	rng     *rand.Rand
	options storeapi.VectorOptions
	clock   int64
	now     int64
	vectors map[int][]byte
}

// withVectors runs a test in virtual time, in which synctest.Wait waits for the builder and the sweeper.
func withVectors(t *testing.T, fs disk.FS, exactRows int64, test func(*vectorTable)) {
	synctest.Test(t, func(t *testing.T) {
		v := &vectorTable{
			t: t, e: openTest(t, fs), rng: rand.New(rand.NewPCG(1, 1)), now: time.Now().Unix(), vectors: map[int][]byte{},
			options: storeapi.VectorOptions{Measure: sketch.Euclidean, Dimensions: testDimensions, ExactRows: exactRows, Effort: 1},
		}
		defer func() { check(t, v.e.Close()) }()
		test(v)
	})
}

func (v *vectorTable) createIndex() {
	index := storeapi.Index{ID: vectorIndexID, Table: testTable, Column: 1, Vector: &v.options}
	check(v.t, v.e.SetTables(map[row.StorageID]core.TableKind{testTable: core.OnDisk}, vectorIndexID, index))
}

// settle lets the builder finish, which rests while there are requests.
func (v *vectorTable) settle() {
	time.Sleep(2 * v.e.Vectors.Options().RetryAfter)
	synctest.Wait()
}

// settleBuild is settle after a write that starts a build. The builder may wake while that write's changes are still
// being counted, and the rest would make the next build due earlier than the test expects.
func (v *vectorTable) settleBuild() {
	v.settle()
	v.index().SetChanges(0)
}

func (v *vectorTable) index() *vectors.Index { return v.e.Vectors.Store().Indexes()[0] }

func (v *vectorTable) random() (vector []byte) {
	for range testDimensions {
		vector = binary.BigEndian.AppendUint32(vector, math.Float32bits(float32(v.rng.NormFloat64())))
	}
	return vector
}

func vectorRow(n int, cell row.Cell) row.Mutation {
	var b row.Builder
	cell.Column = 1
	b.Add(cell)
	key, rows := []byte(uint32Key(n/4)), []row.Entry{{Clustering: []byte(uint32Key(n)), Fragment: b.Append(nil)}}
	return row.Mutation{Storage: testTable, Token: vnodes.PartitionToken(key), Key: key, Rows: rows}
}

// write gives the rows from one number to before another new vectors.
func (v *vectorTable) write(from, to int) {
	var ms []row.Mutation
	v.clock++
	for n := from; n < to; n++ {
		v.vectors[n] = v.random()
		ms = append(ms, vectorRow(n, row.Cell{Timestamp: v.clock, Value: v.vectors[n]}))
	}
	apply(v.t, v.e, ms...)
}

func (v *vectorTable) delete(from, to int) {
	var ms []row.Mutation
	var b row.Builder
	v.clock++
	b.Delete(v.clock)
	for n := from; n < to; n++ {
		delete(v.vectors, n)
		m := vectorRow(n, row.Cell{})
		m.Rows[0].Fragment = b.Append(nil)
		ms = append(ms, m)
	}
	apply(v.t, v.e, ms...)
}

// search returns the numbers of the rows in the page, which must have their current vectors.
func (v *vectorTable) search(spec storeapi.ReadSpec, vector []byte, rows int) (found []int) {
	v.t.Helper()
	spec.Storage, spec.Now, spec.Nearest = testTable, v.now, &storeapi.Nearest{Column: 1, Measure: sketch.Euclidean, Vector: vector, Rows: rows, Approximate: true}
	if sizes.Current() != "" { // random sizes would divide the result
		spec.ByteLimit, spec.WorkLimit = 1<<20, 100_000
	}
	for _, r := range readAll(v.t, v.e.Read, spec) {
		n := int(binary.BigEndian.Uint32([]byte(r.clustering)))
		if cell, _ := row.View(r.row).Find(1); v.vectors[n] == nil || !bytes.Equal(cell.Value, v.vectors[n]) {
			v.t.Fatalf("row %d is deleted or outdated", n)
		}
		found = append(found, n)
	}
	return found
}

func squaredDistance(a, b []byte) (sum float32) {
	for i := 0; i < len(a); i += 4 {
		d := math.Float32frombits(binary.BigEndian.Uint32(a[i:])) - math.Float32frombits(binary.BigEndian.Uint32(b[i:]))
		sum += d * d
	}
	return sum
}

// wantRecall checks that the index answers, with few rows, and with nearly all of the 10 nearest.
func (v *vectorTable) wantRecall(why string, span vnodes.Range) {
	v.t.Helper()
	const searches = 20
	numbers := slices.DeleteFunc(slices.Sorted(maps.Keys(v.vectors)), func(n int) bool {
		return !span.Contains(vnodes.PartitionToken([]byte(uint32Key(n / 4))))
	})
	before, recalled, read := v.e.Vectors.Approximate(), 0, 0
	distances := make([]float32, slices.Max(numbers)+1)
	for range searches {
		vector := v.random()
		for _, n := range numbers {
			distances[n] = squaredDistance(vector, v.vectors[n])
		}
		slices.SortFunc(numbers, func(a, b int) int { return cmp.Compare(distances[a], distances[b]) })
		for _, n := range v.search(storeapi.ReadSpec{Range: span}, vector, 10) {
			read++
			if at := slices.Index(numbers, n); at < 0 {
				v.t.Fatalf("%s: row %d is outside the range", why, n)
			} else if at < 10 {
				recalled++
			}
		}
	}
	if answered := v.e.Vectors.Approximate() - before; answered != searches || recalled < searches*10*95/100 || read > searches*20 {
		v.t.Errorf("%s: the index answered %d of %d searches, with %d rows, of which %d are right", why, answered, searches, read, recalled)
	}
}

// wantEntries checks that each vector has its entry, and returns the number of the index's keys.
func (v *vectorTable) wantEntries(why string) (count int) {
	v.t.Helper()
	lower, upper := keys.TableSpan(vectorIndexID)
	it, err := v.e.Vectors.Store().DB().NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	check(v.t, err)
	hashes := map[uint64]bool{}
	for ok := it.First(); ok; ok = it.Next() {
		count++
		hashes[vectors.HashIn(it.Key())] = true
	}
	check(v.t, it.Close())
	for n, vector := range v.vectors {
		if !hashes[vectors.HashOfVector(&row.Cell{Value: vector})] {
			v.t.Fatalf("%s: row %d has no entry", why, n)
		}
	}
	return count
}

func TestVectorIndexFollowsChanges(t *testing.T) {
	testscale.Require(t, testscale.CI)
	withVectors(t, disk.Crashable(), 1000, func(v *vectorTable) {
		const rows = 12_000
		v.createIndex()
		v.write(0, 1000)
		v.settle()
		if v.search(storeapi.ReadSpec{Range: everything}, v.random(), 1); v.e.Vectors.Exact() != 1 || !v.e.Indexes.Built(vectorIndexID) {
			v.t.Error("a small table is not searched exactly")
		}
		v.write(1000, rows)
		v.settleBuild()
		v.wantRecall("grown", everything)
		v.wantRecall("a token range", vnodes.Range{Start: 0, End: vnodes.MaxToken / 10})

		v.write(rows, rows+1)
		if found := v.search(storeapi.ReadSpec{Range: everything}, v.vectors[rows], 1); !slices.Contains(found, rows) {
			v.t.Errorf("a new row in a cached list: found %d", found)
		}
		one := []storeapi.Slice{{Start: []byte(uint32Key(7)), End: []byte(uint32Key(8))}}
		if found := v.search(storeapi.ReadSpec{Range: everything, Slices: one}, v.random(), 1); !slices.Equal(found, []int{7}) {
			v.t.Errorf("a slice: found %d", found)
		}

		first, _ := v.index().Generations()
		v.write(0, rows/2)
		v.wantRecall("half replaced", everything)
		v.e.Vectors.LimitLists(4000) // less than a list
		v.write(0, 1)
		v.wantRecall("without memory", everything)
		if size := v.e.Vectors.ListBytes(); size > 4000 {
			v.t.Errorf("the cache has %d bytes", size)
		}
		v.e.Vectors.LimitLists(1 << 30)

		v.write(0, rows)
		v.settleBuild()
		current, _ := v.index().Generations()
		if keys := v.wantEntries("rebuilt"); current == first || keys != len(v.vectors)+1 {
			v.t.Errorf("after a rebuild, %d vectors have %d keys", len(v.vectors), keys)
		}
		v.delete(200, rows)
		v.wantRecall("nearly all deleted", everything)
		time.Sleep(2 * time.Hour) // the sweeper of indexes walks once an hour
		synctest.Wait()
		if keys := v.wantEntries("swept"); keys != len(v.vectors)+1 {
			v.t.Errorf("after a sweep, %d vectors have %d keys", len(v.vectors), keys)
		}

		check(v.t, v.e.SetTables(map[row.StorageID]core.TableKind{testTable: core.OnDisk}, vectorIndexID))
		v.settle()
		if v.vectors = nil; v.wantEntries("dropped") != 0 || v.e.Vectors.ListBytes() != 0 {
			v.t.Error("a dropped index is left on disk or in memory")
		}
	})
}

func TestVectorIndexWithLateWritesAndExpiry(t *testing.T) {
	withVectors(t, disk.Crashable(), 0, func(v *vectorTable) {
		v.write(0, 100)
		v.createIndex()
		v.settle()
		wantFirst := func(why string, vector []byte, n int, want bool) {
			if found := v.search(storeapi.ReadSpec{Range: everything}, vector, 1); slices.Contains(found, n) != want || len(found) == 0 {
				v.t.Errorf("%s: found %d", why, found)
			}
		}
		vector := v.vectors[1]
		apply(v.t, v.e, vectorRow(1, row.Cell{Timestamp: 0, Value: vector, Expiry: v.now - 1, TTL: 1}))
		wantFirst("a late write that has expired", vector, 1, true)
		apply(v.t, v.e, vectorRow(1, row.Cell{Timestamp: 5, Value: vector, Expiry: v.now + 1, TTL: 1}))
		wantFirst("before the expiry", vector, 1, true)
		v.now++
		wantFirst("after the expiry", vector, 1, false)
		apply(v.t, v.e, vectorRow(1, row.Cell{Timestamp: 6, Value: vector}))
		wantFirst("written again", vector, 1, true)
		gone := vectorRow(1, row.Cell{})
		check(v.t, v.e.DeleteRange(testTable, vnodes.Range{Start: gone.Token - 1, End: gone.Token}))
		wantFirst("its range has left", vector, 1, false)
	})
}

func TestVectorIndexSurvivesCrashes(t *testing.T) {
	fs := disk.Crashable()
	withVectors(t, fs, 0, func(v *vectorTable) {
		crash := func() {
			check(v.t, v.e.Sync())
			fs = fs.CrashClone(vfs.CrashCloneCfg{})
			check(v.t, v.e.Close())
			v.e = openTest(v.t, fs)
			v.createIndex()
		}
		const pages = 4
		buildRows := v.e.Vectors.Options().PageRows
		rows := 10 * buildRows
		var tried, allowed atomic.Int32
		allowed.Store(pages)
		disable, err := fault.Enable("storage/vector-page", func() error {
			if tried.Load() == allowed.Load() {
				return errors.New("not now")
			}
			tried.Add(1)
			return nil
		})
		check(v.t, err)
		defer disable()
		v.write(0, rows)
		v.createIndex()
		v.settle()
		if share := v.e.Indexes.BuiltShare(vectorIndexID); share <= vectors.WalkShare || share >= vectors.TuneShare {
			v.t.Errorf("halfway, the progress is %v", share)
		}
		v.write(0, 100)
		crash()
		v.write(100, 200)
		allowed.Store(100)
		v.settle()
		if v.wantEntries("a crash during the build"); int(tried.Load()) > rows/buildRows+1 {
			v.t.Errorf("the build wrote %d pages", tried.Load())
		}
		v.write(200, 300)
		crash()
		v.wantRecall("at once after a crash", everything)
		v.settle()
		if v.wantEntries("a crash after the build"); v.e.Vectors.Builds() != 0 {
			v.t.Error("the index was built again")
		}

		check(v.t, v.e.Vectors.Store().DB().Set(v.index().StateKey(), []byte{99}, pebble.Sync))
		crash()
		v.settle()
		if keys := v.wantEntries("an unknown format"); keys != rows+1 {
			v.t.Errorf("%d keys are left", keys)
		}
	})
}

func TestAWriteEncodedBeforeAGeneration(t *testing.T) {
	withVectors(t, disk.Crashable(), 0, func(v *vectorTable) {
		v.write(0, 10)
		v.createIndex()
		v.settle()
		disable, err := fault.Enable("storage/before-commit", func() error {
			v.index().SetChanges(vectors.MinRebuildChanges)
			v.e.Vectors.Wake()
			v.settle()
			return nil
		})
		check(v.t, err)
		v.write(10, 11)
		disable()
		found := v.search(storeapi.ReadSpec{Range: everything}, v.vectors[10], 1)
		if _, last := v.index().Generations(); last != 2 || !slices.Contains(found, 10) {
			v.t.Errorf("generation %d found %d", last, found)
		}
	})
}

func TestExactSearchWithoutMemoryGetsAnIndex(t *testing.T) {
	withVectors(t, disk.Crashable(), 1_000_000, func(v *vectorTable) {
		v.e.Vectors.LimitSketches(1)
		v.createIndex()
		v.write(0, 500)
		v.settle()
		v.search(storeapi.ReadSpec{Range: everything}, v.random(), 1)
		v.settle()
		v.wantRecall("after a scan", everything)
	})
}

// writeAround gives each of some rows a vector close to one of three distant points, and returns a function for more.
func (v *vectorTable) writeAround(rows int, spread float64) (near func(n int) []byte) {
	near = func(n int) (vector []byte) {
		for range testDimensions {
			x := float64(n%3)*100 + spread*v.rng.NormFloat64()
			vector = binary.BigEndian.AppendUint32(vector, math.Float32bits(float32(x)))
		}
		return vector
	}
	var ms []row.Mutation
	for n := range rows {
		v.vectors[n] = near(n)
		ms = append(ms, vectorRow(n, row.Cell{Timestamp: 1, Value: v.vectors[n]}))
	}
	apply(v.t, v.e, ms...)
	return near
}

// wantNearest checks that searches find nearly all of the 10 nearest among some rows, and read at most so many each.
func (v *vectorTable) wantNearest(spec storeapi.ReadSpec, among []int, query func(int) []byte, mostRead int) {
	v.t.Helper()
	const searches = 21
	spec.Range = everything
	recalled, read := 0, 0
	for i := range searches {
		vector := query(i)
		distance := func(n int) float32 { return squaredDistance(vector, v.vectors[n]) }
		slices.SortFunc(among, func(a, b int) int { return cmp.Compare(distance(a), distance(b)) })
		found := v.search(spec, vector, 10)
		read += len(found)
		recalled += min(10, len(slices.DeleteFunc(found, func(n int) bool { return distance(n) > distance(among[9]) })))
	}
	if recalled < searches*10*97/100 || read > searches*mostRead || v.e.Vectors.Approximate() != searches {
		v.t.Errorf("%d searches read %d rows, of which %d are right", searches, read, recalled)
	}
}

func TestVectorIndexTellsCloseVectorsApart(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for name, c := range map[string]struct {
		spread   float64
		mostRead int
	}{"by their codes": {5, 150}, "by their rows": {0.05, 1000}, "but not equal ones": {0, 10}} {
		t.Run(name, func(t *testing.T) {
			withVectors(t, disk.Crashable(), 0, func(v *vectorTable) {
				near := v.writeAround(3000, c.spread)
				v.createIndex()
				v.settle()
				v.wantNearest(storeapi.ReadSpec{}, slices.Sorted(maps.Keys(v.vectors)), near, c.mostRead)
			})
		})
	}
}

func TestVectorIndexReadsOnWhereFewEntriesCount(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const rows, wanted = 20_000, 200
	for _, why := range []string{"a slice", "expiry"} {
		t.Run(why, func(t *testing.T) {
			withVectors(t, disk.Crashable(), 0, func(v *vectorTable) {
				v.write(0, wanted)
				among := slices.Sorted(maps.Keys(v.vectors))
				spec, cell := storeapi.ReadSpec{}, row.Cell{Timestamp: 1}
				if why == "expiry" {
					cell.Expiry, cell.TTL = v.now, 1
				} else {
					spec.Slices = []storeapi.Slice{{End: []byte(uint32Key(wanted))}}
				}
				var ms []row.Mutation
				for n := wanted; n < rows; n++ {
					cell.Value = v.random()
					ms = append(ms, vectorRow(n, cell))
				}
				apply(t, v.e, ms...)
				v.createIndex()
				v.settle()
				v.wantNearest(spec, among, func(int) []byte { return v.random() }, 20)
			})
		})
	}
}

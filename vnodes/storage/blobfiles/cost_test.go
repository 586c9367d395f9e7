package blobfiles_test

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/blobfiles"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

var (
	modelGigabytes = flag.Float64("model-gb", 0, "the size of the table that TestLargeRowsModel stands for")
	modelPasses    = flag.Int("model-passes", 8, "how many quarters of that table are overwritten")
	modelShrink    = flag.Int64("model-shrink", 128, "how many times smaller the model is")
	modelInline    = flag.Bool("model-inline", false, "the model has no blob files")
)

const modelRowBytes = 1008

// scaleModel is a store whose memtables, files and levels are smaller by one factor. It runs in virtual time, and
// background work ends between any two batches, so its counts don't depend on the machine.
type scaleModel struct {
	*storage.Engine
	t       *testing.T
	source  *rand.ChaCha8
	random  *rand.Rand
	clock   int64
	largest uint64  // FileBytes, during the last write
	mean    float64 // likewise
	text    bool    // values compress
}

func newScaleModel(t *testing.T, fs disk.FS, blobs bool, change ...func(*core.Options)) *scaleModel {
	m := &scaleModel{t: t, source: rand.NewChaCha8([32]byte{})}
	m.random = rand.New(m.source)
	small := func(o *core.Options) { o.Shrink, o.OpenTables = 256, 10_000 }
	m.Engine = OpenTest(t, fs, append([]func(*core.Options){small}, change...)...)
	t.Cleanup(func() { Check(t, m.Close()) })
	m.setKind(core.Snappy) // starting zstd for each tiny file would take most of the time
	if blobs {
		m.AllowRowBlobs()
	}
	return m
}

func (m *scaleModel) setKind(kind core.TableKind) {
	Check(m.t, m.SetTables(map[row.StorageID]core.TableKind{TestTable: kind}, 10))
	synctest.Wait()
}

// row is a new version of the only row of a partition.
func (m *scaleModel) row(i int) row.Mutation {
	value := make([]byte, modelRowBytes-8)
	_, _ = m.source.Read(value)
	for text := value[:0]; m.text && len(text) < len(value); copy(value, text) {
		text = fmt.Appendf(text, `{"id": "%x%x", "price": %d},`, m.random.Uint64(), m.random.Uint64(), m.random.IntN(1e4))
	}
	m.clock++
	return Scattered(Insert(TestTable, fmt.Sprintf("%08d", i), "c", m.clock, string(value)))
}

// write applies mutations, and returns the bytes written to disk for each modelRowBytes of them.
func (m *scaleModel) write(count int, mutation func(int) row.Mutation) float64 {
	before := storage.WrittenBytes(m.DB.Metrics())
	var sum, samples uint64
	m.largest = 0
	var batch []row.Mutation
	for i := range count {
		if batch = append(batch, mutation(i)); len(batch) == 8 || i == count-1 {
			Apply(m.t, m.Engine, batch...)
			batch = batch[:0]
			time.Sleep(8 * modelRowBytes * time.Second / time.Duration(m.MemTableSize)) // a memtable a second
			synctest.Wait()
		}
		if i%64 == 0 {
			size := m.FileBytes()
			m.largest, sum, samples = max(m.largest, size), sum+size, samples+1
		}
	}
	m.mean = float64(sum) / float64(samples)
	return (storage.WrittenBytes(m.DB.Metrics()) - before) / float64(count*modelRowBytes)
}

func (m *scaleModel) overwrite(count, rows int) float64 {
	return m.write(count, func(int) row.Mutation { return m.row(m.random.IntN(rows)) })
}

// depth returns the most blob files that an SSTable refers to.
func (m *scaleModel) depth() (most int) {
	for _, f := range Must(m.SSTables()) {
		most = max(most, len(f.GetBlobReferenceFiles()))
	}
	return most
}

func (m *scaleModel) report(step string, written float64, rows int) {
	s, size, blobs := &m.Blobs.BlobSets, float64(rows*modelRowBytes), m.DB.Metrics().BlobFiles
	m.t.Logf("%s: written %.2f, space %.2f (at most %.2f; blobs %.2f), %d blob files, depth %d, rewritten %.2f; "+
		"%d new, %d collapsed, %d skipped", step, written, float64(m.FileBytes())/size, float64(m.largest)/size,
		float64(blobs.LiveSize)/size, blobs.LiveCount, m.depth(), float64(m.Blobs.Rewriter().Rewritten().Load())/size,
		s.Fresh.Load(), s.Collapsed.Load(), s.Skipped.Load())
}

// TestLargeRowsModel predicts the counts of BenchmarkLargeNode, with the same numbers of flushes, files and levels.
func TestLargeRowsModel(t *testing.T) {
	if *modelGigabytes == 0 {
		t.Skip("requires -model-gb")
	}
	synctest.Test(t, func(t *testing.T) {
		m := newScaleModel(t, disk.Memory(), !*modelInline, func(o *core.Options) {
			// A small SSTable has too few rows to refer to each of maxBlobDepth flushes.
			fileRows := float64(8 * core.BaseFileBytes / modelRowBytes / *modelShrink)
			o.Shrink, o.BlobDepth = *modelShrink, int(fileRows*(1-math.Exp(-blobfiles.MaxBlobDepth/fileRows)))
		})
		rows := int(*modelGigabytes * 1e9 / modelRowBytes / float64(*modelShrink))
		m.report("fill", m.write(rows, m.row), rows)
		for range *modelPasses {
			m.report("overwrites", m.overwrite(rows/4, rows), rows)
		}
	})
}

// withAndWithoutBlobs runs a test with two small models. The second stores all rows in SSTables.
func withAndWithoutBlobs(t *testing.T, test func(t *testing.T, m, inline *scaleModel)) {
	testscale.Require(t, testscale.CI)
	synctest.Test(t, func(t *testing.T) {
		test(t, newScaleModel(t, disk.Memory(), true), newScaleModel(t, disk.Memory(), false))
	})
}

func (m *scaleModel) wantAtMost(what string, got, most float64) {
	m.t.Helper()
	if m.t.Logf("%s: %.2f", what, got); got > most {
		m.t.Errorf("%s: %.2f, want at most %.2f", what, got, most)
	}
}

func TestLargeRowsAreWrittenFewTimes(t *testing.T) {
	NeedsDirect(t)
	withAndWithoutBlobs(t, func(t *testing.T, m, inline *scaleModel) {
		const rows = 4000
		m.wantAtMost("written for the fill", m.write(rows, m.row), 3)
		m.wantAtMost("share of new rows that were read", float64(m.Blobs.BlobSets.Collapsed.Load())/rows, 0.1)
		m.overwrite(rows/2, rows)
		m.wantAtMost("written for overwrites", m.overwrite(rows, rows), 7)
		inline.write(rows, inline.row)
		inline.overwrite(rows/2, rows)
		inline.overwrite(rows, rows)
		m.wantAtMost("mean space against SSTables", m.mean/inline.mean, 1.25)
		m.wantAtMost("peak space against SSTables", float64(m.largest)/float64(inline.largest), 1.4)
	})
}

func TestDepthOfBlobFilesIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const depth = 3
		m := newScaleModel(t, disk.Memory(), true, func(o *core.Options) { o.BlobDepth = depth })
		m.write(2500, m.row)
		time.Sleep(blobfiles.ReclaimPause)
		m.wantAtMost("depth", float64(m.depth()), 2*depth)
	})
}

func TestBlobFilesAreCompressed(t *testing.T) {
	testscale.Require(t, testscale.CI)
	synctest.Test(t, func(t *testing.T) {
		m := newScaleModel(t, disk.Memory(), true, func(o *core.Options) { o.EagerBlobBytes = core.LargeRowBytes })
		inline := newScaleModel(t, disk.Memory(), false)
		for _, m := range []*scaleModel{m, inline} {
			m.text = true
			m.setKind(core.OnDisk)
			m.write(3000, m.row)
			Check(t, m.CompactTable(t.Context(), TestTable))
		}
		if m.depth() == 0 {
			t.Fatal("the table has no blob files")
		}
		m.wantAtMost("space against SSTables", float64(m.FileBytes())/float64(inline.FileBytes()), 1.3)
		for _, m := range []*scaleModel{m, inline} {
			var updates []row.Mutation
			for i := range 3000 {
				var b row.Builder
				update := m.row(i)
				b.Add(row.Cell{Column: 2, Timestamp: m.clock, Value: []byte("x")})
				update.Rows[0].Fragment = b.Append(nil)
				updates = append(updates, update)
			}
			Apply(t, m.Engine, updates...)
			Check(t, m.CompactTable(t.Context(), TestTable))
		}
		m.wantAtMost("space after small updates", float64(m.FileBytes())/float64(inline.FileBytes()), 1.3)
	})
}

func TestOtherWritesGetNoBlobFiles(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, name := range []string{"held upgrade", "wide partitions", "small rows", "text"} {
		synctest.Test(t, func(t *testing.T) {
			m := newScaleModel(t, disk.Memory(), name != "held upgrade")
			rows := 1500
			if name == "text" {
				m.setKind(core.OnDisk)
				m.text, rows = true, 2500
			}
			m.write(rows, func(i int) row.Mutation {
				large := m.row(i)
				cell, _ := row.View(large.Rows[0].Fragment).Find(1)
				switch name {
				case "wide partitions":
					return Insert(TestTable, Uint32Key(i%50), Uint32Key(i), 1, string(cell.Value))
				case "small rows":
					return Insert(TestTable, Uint32Key(i), "", 1, string(cell.Value[:450]))
				}
				return large
			})
			if m.Format.Load() != storefile.FormatVersion || m.DB.FormatMajorVersion() != core.FormatMajorVersion {
				t.Errorf("%s: the formats are %d and %v", name, m.Format.Load(), m.DB.FormatMajorVersion())
			}
		})
	}
}

func TestDeletedLargeRowsAreFreed(t *testing.T) {
	for _, free := range []uint64{1 << 40, space.DefaultFloor - 1} {
		synctest.Test(t, func(t *testing.T) {
			const rows = 1500
			fs := &SmallDisk{FS: disk.Memory()}
			fs.Free.Store(1 << 40)
			m := newScaleModel(t, fs, true, func(o *core.Options) { o.EagerBlobBytes = core.LargeRowBytes })
			m.write(rows, m.row)
			time.Sleep(blobfiles.ReclaimPause)
			fs.Free.Store(free)
			time.Sleep(blobfiles.ReclaimPause)
			m.write(rows/2, func(i int) row.Mutation {
				var b row.Builder
				b.Add(row.Cell{Column: 1, Kind: row.Tombstone, Timestamp: 1 << 40})
				return Scattered(RowMutation(TestTable, fmt.Sprintf("%08d", 2*i), "c", b.Append(nil)))
			})
			lower, upper := keys.TableSpan(TestTable)
			Check(t, m.DB.Compact(t.Context(), lower, upper, false))
			time.Sleep(3 * blobfiles.ReclaimPause)
			m.wantAtMost("space for the live rows", float64(m.FileBytes())/(rows/2)/modelRowBytes, 1.45)
			Check(t, m.CompactTable(t.Context(), TestTable))
			if b := m.DB.Metrics().BlobFiles; b.ValueSize != b.ReferencedValueSize {
				t.Errorf("blob files have %d bytes, and %d are live", b.ValueSize, b.ReferencedValueSize)
			}
		})
	}
}

package compression_test

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/transfer"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestCompressionByTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := OpenTest(t, disk.Crashable())
		defer func() { Check(t, e.Close()) }()
		Check(t, e.SetTables(map[row.StorageID]core.TableKind{1: core.OnDisk, 2: core.Uncompressed, 3: core.Zstd, 4: core.OnDisk, 5: core.Snappy}, 10))
		synctest.Wait()
		WriteProse(t, e, 1, 2, 3, 4, 5)
		size := func(id row.StorageID) uint64 { return Must(e.Size(id, Everything)) }
		Check(t, e.DB.Flush())
		t.Logf("flushed: default %d, none %d, zstd %d, snappy %d", size(1), size(2), size(3), size(5))
		if size(2) < 5e6 || size(5) > size(2)/2 || size(1) > size(2)/2 || size(4) > size(2)/2 || size(3) > min(size(1), size(4), size(5))*8/10 {
			t.Errorf("the sizes don't follow the codecs")
		}
		for id := row.StorageID(1); id <= 5; id++ {
			if stale := Must(e.Compression.StaleFiles(id)); len(stale) > 0 {
				t.Errorf("table %d has %d files of another codec", id, len(stale))
			}
		}
		e.Compression.Writing().Range(func(name, _ any) bool {
			t.Errorf("the codec of %v is kept behind its flush", name)
			return true
		})
	})
}

// proseRows returns 400 partitions of 1 KB, in the table's order.
func proseRows() (ms []row.Mutation) {
	r, words := rand.New(rand.NewPCG(1, 2)), strings.Fields("the rows of one partition lie side by side in their order")
	for i := range 400 {
		var text strings.Builder
		for text.Len() < 1000 {
			text.WriteString(words[r.IntN(len(words))] + " ")
		}
		ms = append(ms, Insert(TestTable, fmt.Sprint(i), "c", 1, text.String()))
	}
	slices.SortFunc(ms, func(a, b row.Mutation) int {
		return cmp.Or(cmp.Compare(a.Token, b.Token), slices.Compare(a.Key, b.Key))
	})
	return ms
}

// expectCodec checks the codec of all SSTables of some tables and indexes.
func expectCodec(t *testing.T, e *storage.Engine, want string, ids ...row.StorageID) {
	t.Helper()
	for _, id := range ids {
		var names []string
		for _, f := range slices.Concat(Must(e.DB.SSTables(pebble.WithKeyRangeFilter(keys.TableSpan(id)), pebble.WithProperties()))...) {
			names = append(names, f.Properties.CompressionName)
		}
		if !slices.Equal(slices.Compact(names), []string{want}) {
			t.Errorf("the files of %d have the codecs %q, want %s", id, names, want)
		}
	}
}

func ingestFile(t *testing.T, e *storage.Engine, file []byte) {
	in := e.NewIngest(TestTable, Everything, 0)
	Check(t, errors.Join(in.Add(file), in.Commit()))
}

func TestIngestedFilesHaveTheCodecOfTheirTable(t *testing.T) {
	ms := proseRows()
	ways := map[string]func(*testing.T, *storage.Engine, core.TableKind){
		"transaction": func(t *testing.T, e *storage.Engine, _ core.TableKind) { Check(t, Prepare(e, ms...).Commit()) },
		"restore": func(t *testing.T, e *storage.Engine, _ core.TableKind) {
			ingestFile(t, e, Must(e.AppendSortedFile(t.Context(), nil, ms)))
		},
		"streaming": func(t *testing.T, e *storage.Engine, kind core.TableKind) {
			source := OpenTest(t, disk.Crashable())
			Check(t, source.SetTables(map[row.StorageID]core.TableKind{TestTable: kind}, 10))
			Apply(t, source, ms...)
			file, _, err := source.Export(t.Context(), &storeapi.ReadSpec{Storage: TestTable, Range: Everything}, nil)
			Check(t, errors.Join(err, source.Close()))
			ingestFile(t, e, file)
		},
	}
	for name, ingest := range ways {
		for kind, want := range map[core.TableKind]string{core.OnDisk: "Balanced", core.Zstd: "ZSTD", core.Uncompressed: "NoCompression"} {
			t.Run(name+"/"+want, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					e := OpenTest(t, disk.Crashable())
					defer func() { Check(t, e.Close()) }()
					Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: kind}, 10))
					synctest.Wait() // or the recompression after a start could repair the file
					ingest(t, e, kind)
					expectCodec(t, e, want, TestTable)
				})
			})
		}
	}
}

// The files are on the last level with the codec of the first, as those that release 0.9.0 has ingested.
func TestCompactLeavesNoFileWithAWeakerCodec(t *testing.T) {
	oneTerm := storeapi.Index{ID: 21, Table: TestTable, Column: 1, Term: func(dst, _ []byte) []byte { return append(dst, 1) }}
	view := storeapi.Index{ID: 22, Table: TestTable, Place: func(key, _ []byte, _ row.View, _ int64) (row.Position, bool) {
		return row.Position{Token: vnodes.Token(len(key)), Key: key, Clustering: []byte("c")}, true
	}}
	synctest.Test(t, func(t *testing.T) {
		e := OpenTest(t, disk.Crashable())
		defer func() { Check(t, e.Close()) }()
		Check(t, SetIndexes(e, ValueIndex, oneTerm, view))
		ids := []row.StorageID{TestTable, ValueIndex.ID, oneTerm.ID, view.ID}
		p := Must(e.PrepareRows(t.Context(), TestTable)).(*transfer.PreparedRows)
		weak := *p.Tables
		weak.Codecs = map[row.StorageID]*block.CompressionProfile{TestTable: block.FastestCompression}
		p.Tables = &weak
		Check(t, errors.Join(p.Add(proseRows()), p.Finish(), p.Commit()))
		expectCodec(t, e, "Fastest", ids...)
		keys := func() (list []string) {
			lower, _ := keys.TableSpan(TestTable)
			it := Must(e.DB.NewIter(&pebble.IterOptions{LowerBound: lower}))
			for it.First(); it.Valid(); it.Next() {
				list = append(list, string(it.Key()))
			}
			Check(t, it.Close())
			return list
		}
		spec := storeapi.ReadSpec{Storage: TestTable, Range: Everything}
		before, rows := keys(), ReadAll(t, e, spec)
		Check(t, e.CompactTable(t.Context(), TestTable))
		expectCodec(t, e, "Balanced", ids...)
		if !slices.Equal(keys(), before) || !slices.Equal(ReadAll(t, e, spec), rows) {
			t.Error("rows or entries have changed")
		}
	})
}

func TestAlteredCompressionRewritesTheFiles(t *testing.T) {
	testscale.Require(t, testscale.CI)
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		e := OpenTest(t, fs)
		defer func() { Check(t, e.Close()) }()
		Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.OnDisk, 9: core.OnDisk}, 10))
		WriteProse(t, e, TestTable, 9)
		lower, _ := keys.TableSpan(TestTable)
		_, upper := keys.TableSpan(9)
		Check(t, e.DB.Compact(t.Context(), lower, upper, false))
		spec := storeapi.ReadSpec{Storage: TestTable, Range: Everything}
		rows, sizes := ReadAll(t, e, spec), map[core.TableKind]uint64{}
		for _, kind := range []core.TableKind{core.Uncompressed, core.Zstd, core.Snappy, core.Uncompressed, core.OnDisk} {
			Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: kind, 9: core.OnDisk}, 10))
			synctest.Wait()
			sizes[kind] = Must(e.Size(TestTable, Everything))
			if stale := Must(e.Compression.StaleFiles(TestTable)); len(stale) > 0 || !slices.Equal(ReadAll(t, e, spec), rows) || Must(e.Size(9, Everything)) > 2.5e6 {
				t.Fatalf("kind %d: %d files have another codec, or the rows or the other table changed", kind, len(stale))
			}
		}
		if sizes[core.Uncompressed] < 5e6 || sizes[core.OnDisk] > 2.5e6 || sizes[core.Snappy] > 2.5e6 || sizes[core.Zstd] > sizes[core.Snappy]*8/10 {
			t.Errorf("bytes by kind: %v", sizes)
		}
	})
}

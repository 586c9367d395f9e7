package storage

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
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// writeProse writes the same 5 MB of words to each of some tables: more than one file takes.
func writeProse(t *testing.T, e *Engine, ids ...row.StorageID) {
	r, words := rand.New(rand.NewPCG(1, 2)), strings.Fields("the rows of one partition lie side by side and are read in their order from any replica that is up")
	for batch := range 10 {
		var ms []row.Mutation
		for i := range 500 {
			var text strings.Builder
			for text.Len() < 1000 {
				text.WriteString(words[r.IntN(len(words))] + " ")
			}
			for _, id := range ids {
				ms = append(ms, insert(id, fmt.Sprint(i), fmt.Sprint(batch), 1, text.String()))
			}
		}
		apply(t, e, ms...)
	}
}

func TestCompressionByTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := openTest(t, disk.Crashable())
		defer func() { check(t, e.Close()) }()
		check(t, e.SetTables(map[row.StorageID]TableKind{1: OnDisk, 2: Uncompressed, 3: Zstd, 4: OnDisk, 5: Snappy}, 10))
		synctest.Wait()
		writeProse(t, e, 1, 2, 3, 4, 5)
		size := func(id row.StorageID) uint64 { return must(e.Size(id, everything)) }
		check(t, e.db.Flush())
		t.Logf("flushed: default %d, none %d, zstd %d, snappy %d", size(1), size(2), size(3), size(5))
		if size(2) < 5e6 || size(5) > size(2)/2 || size(1) > size(2)/2 || size(4) > size(2)/2 || size(3) > min(size(1), size(4), size(5))*8/10 {
			t.Errorf("the sizes don't follow the codecs")
		}
		for id := row.StorageID(1); id <= 5; id++ {
			if stale := must(e.Compression.staleFiles(id)); len(stale) > 0 {
				t.Errorf("table %d has %d files of another codec", id, len(stale))
			}
		}
		e.Compression.writing.Range(func(name, _ any) bool {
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
		ms = append(ms, insert(testTable, fmt.Sprint(i), "c", 1, text.String()))
	}
	slices.SortFunc(ms, func(a, b row.Mutation) int {
		return cmp.Or(cmp.Compare(a.Token, b.Token), slices.Compare(a.Key, b.Key))
	})
	return ms
}

// expectCodec checks the codec of all SSTables of some tables and indexes.
func expectCodec(t *testing.T, e *Engine, want string, ids ...row.StorageID) {
	t.Helper()
	for _, id := range ids {
		var names []string
		for _, f := range slices.Concat(must(e.db.SSTables(pebble.WithKeyRangeFilter(keys.TableSpan(id)), pebble.WithProperties()))...) {
			names = append(names, f.Properties.CompressionName)
		}
		if !slices.Equal(slices.Compact(names), []string{want}) {
			t.Errorf("the files of %d have the codecs %q, want %s", id, names, want)
		}
	}
}

func ingestFile(t *testing.T, e *Engine, file []byte) {
	in := e.NewIngest(testTable, everything, 0)
	check(t, errors.Join(in.Add(file), in.Commit()))
}

func TestIngestedFilesHaveTheCodecOfTheirTable(t *testing.T) {
	ms := proseRows()
	ways := map[string]func(*testing.T, *Engine, TableKind){
		"transaction": func(t *testing.T, e *Engine, _ TableKind) { check(t, prepare(e, ms...).Commit()) },
		"restore": func(t *testing.T, e *Engine, _ TableKind) {
			ingestFile(t, e, must(e.AppendSortedFile(t.Context(), nil, ms)))
		},
		"streaming": func(t *testing.T, e *Engine, kind TableKind) {
			source := openTest(t, disk.Crashable())
			check(t, source.SetTables(map[row.StorageID]TableKind{testTable: kind}, 10))
			apply(t, source, ms...)
			file, _, err := source.Export(t.Context(), &storeapi.ReadSpec{Storage: testTable, Range: everything}, nil)
			check(t, errors.Join(err, source.Close()))
			ingestFile(t, e, file)
		},
	}
	for name, ingest := range ways {
		for kind, want := range map[TableKind]string{OnDisk: "Balanced", Zstd: "ZSTD", Uncompressed: "NoCompression"} {
			t.Run(name+"/"+want, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					e := openTest(t, disk.Crashable())
					defer func() { check(t, e.Close()) }()
					check(t, e.SetTables(map[row.StorageID]TableKind{testTable: kind}, 10))
					synctest.Wait() // or the recompression after a start could repair the file
					ingest(t, e, kind)
					expectCodec(t, e, want, testTable)
				})
			})
		}
	}
}

// The files are on the last level with the codec of the first, as those that release 0.9.0 has ingested.
func TestCompactLeavesNoFileWithAWeakerCodec(t *testing.T) {
	oneTerm := storeapi.Index{ID: 21, Table: testTable, Column: 1, Term: func(dst, _ []byte) []byte { return append(dst, 1) }}
	view := storeapi.Index{ID: 22, Table: testTable, Place: func(key, _ []byte, _ row.View, _ int64) (row.Position, bool) {
		return row.Position{Token: vnodes.Token(len(key)), Key: key, Clustering: []byte("c")}, true
	}}
	synctest.Test(t, func(t *testing.T) {
		e := openTest(t, disk.Crashable())
		defer func() { check(t, e.Close()) }()
		check(t, setIndexes(e, valueIndex, oneTerm, view))
		ids := []row.StorageID{testTable, valueIndex.ID, oneTerm.ID, view.ID}
		p := must(e.PrepareRows(t.Context(), testTable)).(*preparedRows)
		weak := *p.tables
		weak.codecs = map[row.StorageID]*block.CompressionProfile{testTable: block.FastestCompression}
		p.tables = &weak
		check(t, errors.Join(p.Add(proseRows()), p.Finish(), p.Commit()))
		expectCodec(t, e, "Fastest", ids...)
		keys := func() (list []string) {
			lower, _ := keys.TableSpan(testTable)
			it := must(e.db.NewIter(&pebble.IterOptions{LowerBound: lower}))
			for it.First(); it.Valid(); it.Next() {
				list = append(list, string(it.Key()))
			}
			check(t, it.Close())
			return list
		}
		spec := storeapi.ReadSpec{Storage: testTable, Range: everything}
		before, rows := keys(), readAll(t, e, spec)
		check(t, e.CompactTable(t.Context(), testTable))
		expectCodec(t, e, "Balanced", ids...)
		if !slices.Equal(keys(), before) || !slices.Equal(readAll(t, e, spec), rows) {
			t.Error("rows or entries have changed")
		}
	})
}

func TestAlteredCompressionRewritesTheFiles(t *testing.T) {
	testscale.Require(t, testscale.CI)
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		e := openTest(t, fs)
		defer func() { check(t, e.Close()) }()
		check(t, e.SetTables(map[row.StorageID]TableKind{testTable: OnDisk, 9: OnDisk}, 10))
		writeProse(t, e, testTable, 9)
		lower, _ := keys.TableSpan(testTable)
		_, upper := keys.TableSpan(9)
		check(t, e.db.Compact(t.Context(), lower, upper, false))
		spec := storeapi.ReadSpec{Storage: testTable, Range: everything}
		rows, sizes := readAll(t, e, spec), map[TableKind]uint64{}
		for _, kind := range []TableKind{Uncompressed, Zstd, Snappy, Uncompressed, OnDisk} {
			check(t, e.SetTables(map[row.StorageID]TableKind{testTable: kind, 9: OnDisk}, 10))
			synctest.Wait()
			sizes[kind] = must(e.Size(testTable, everything))
			if stale := must(e.Compression.staleFiles(testTable)); len(stale) > 0 || !slices.Equal(readAll(t, e, spec), rows) || must(e.Size(9, everything)) > 2.5e6 {
				t.Fatalf("kind %d: %d files have another codec, or the rows or the other table changed", kind, len(stale))
			}
		}
		if sizes[Uncompressed] < 5e6 || sizes[OnDisk] > 2.5e6 || sizes[Snappy] > 2.5e6 || sizes[Zstd] > sizes[Snappy]*8/10 {
			t.Errorf("bytes by kind: %v", sizes)
		}
	})
}

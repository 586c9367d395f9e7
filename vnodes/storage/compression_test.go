package storage

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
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
			if stale := must(e.compression.staleFiles(id)); len(stale) > 0 {
				t.Errorf("table %d has %d files of another codec", id, len(stale))
			}
		}
		e.compression.writing.Range(func(name, _ any) bool {
			t.Errorf("the codec of %v is kept behind its flush", name)
			return true
		})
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
		lower, _ := tableSpan(testTable)
		_, upper := tableSpan(9)
		check(t, e.db.Compact(t.Context(), lower, upper, false))
		spec := storeapi.ReadSpec{Storage: testTable, Range: everything}
		rows, sizes := readAll(t, e, spec), map[TableKind]uint64{}
		for _, kind := range []TableKind{Uncompressed, Zstd, Snappy, Uncompressed, OnDisk} {
			check(t, e.SetTables(map[row.StorageID]TableKind{testTable: kind, 9: OnDisk}, 10))
			synctest.Wait()
			sizes[kind] = must(e.Size(testTable, everything))
			if stale := must(e.compression.staleFiles(testTable)); len(stale) > 0 || !slices.Equal(readAll(t, e, spec), rows) || must(e.Size(9, everything)) > 2.5e6 {
				t.Fatalf("kind %d: %d files have another codec, or the rows or the other table changed", kind, len(stale))
			}
		}
		if sizes[Uncompressed] < 5e6 || sizes[OnDisk] > 2.5e6 || sizes[Snappy] > 2.5e6 || sizes[Zstd] > sizes[Snappy]*8/10 {
			t.Errorf("bytes by kind: %v", sizes)
		}
	})
}

package storetest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// SortedFiles exports the test table.
func SortedFiles(e *storage.Engine, limit int) (files [][]byte) {
	for spec := (storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow, ByteLimit: limit}); ; {
		file, stop, err := e.Export(context.Background(), &spec, nil)
		if files = append(files, Must(file, err)); stop == nil {
			return files
		}
		spec.After = stop
	}
}

// OneFile gives an SSTable with the row k/c=new, and an engine that has k/c=old.
func OneFile(t *testing.T) ([]byte, *storage.Engine) {
	giver, taker := OpenTest(t, disk.Crashable()), OpenTest(t, disk.Crashable(), func(o *core.Options) { o.RowBytes = 1 << 20 })
	t.Cleanup(func() { Check(t, errors.Join(giver.Close(), taker.Close())) })
	Apply(t, giver, Insert(TestTable, "k", "c", 2, "new"))
	Apply(t, taker, Insert(TestTable, "k", "c", 1, "old"))
	return SortedFiles(giver, 0)[0], taker
}

// Prepare returns the finished files of some ascending mutations.
func Prepare(e *storage.Engine, ms ...row.Mutation) storeapi.PreparedRows {
	p := Must(e.PrepareRows(context.Background(), TestTable))
	if err := errors.Join(p.Add(ms), p.Finish()); err != nil {
		panic(err)
	}
	return p
}

// WriteProse writes the same 5 MB of words to each of some tables: more than one file takes.
func WriteProse(t *testing.T, e *storage.Engine, ids ...row.StorageID) {
	r, words := rand.New(rand.NewPCG(1, 2)), strings.Fields("the rows of one partition lie side by side and are read in their order from any replica that is up")
	for batch := range 10 {
		var ms []row.Mutation
		for i := range 500 {
			var text strings.Builder
			for text.Len() < 1000 {
				text.WriteString(words[r.IntN(len(words))] + " ")
			}
			for _, id := range ids {
				ms = append(ms, Insert(id, fmt.Sprint(i), fmt.Sprint(batch), 1, text.String()))
			}
		}
		Apply(t, e, ms...)
	}
}

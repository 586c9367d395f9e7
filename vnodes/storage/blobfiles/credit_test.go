package blobfiles_test

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/blobfiles"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

func TestOnlyReadsOfMediumRowsCountAgainstBlobFiles(t *testing.T) {
	e := OpenTest(t, disk.Memory())
	defer func() { Check(t, e.Close()) }()
	credit, limit := blobfiles.LargeOf(e.Table(TestTable)).Credit().Bytes(), core.CachedKeysBlocks*core.BlockBytes
	for key, c := range map[string]struct{ rowBytes, credit int }{
		"small":  {core.LargeRowBytes - 1, 0},
		"least":  {core.LargeRowBytes, core.BlockBytes},
		"most":   {limit - 1, core.BlockBytes},
		"beyond": {limit, 0},
	} {
		value := strings.Repeat("v", c.rowBytes)
		overhead := len(Insert(TestTable, key, "", 1, value).Rows[0].Fragment) - len(value)
		Apply(t, e, Insert(TestTable, key, "", 1, value[overhead:]))
		spec := Partition(TestTable, key)
		Must(e.Read(t.Context(), &spec, nil))
		if got := credit.Swap(0); got != int64(c.credit) {
			t.Errorf("the read of a row of %d bytes counts as %d bytes, want %d", c.rowBytes, got, c.credit)
		}
	}
}

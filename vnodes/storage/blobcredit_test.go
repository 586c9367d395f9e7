package storage

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
)

func TestOnlyReadsOfMediumRowsCountAgainstBlobFiles(t *testing.T) {
	e := openTest(t, disk.Memory())
	defer func() { check(t, e.Close()) }()
	credit, limit := &largeOf(e.table(testTable)).credit.bytes, cachedKeysBlocks*blockBytes
	for key, c := range map[string]struct{ rowBytes, credit int }{
		"small":  {largeRowBytes - 1, 0},
		"least":  {largeRowBytes, blockBytes},
		"most":   {limit - 1, blockBytes},
		"beyond": {limit, 0},
	} {
		value := strings.Repeat("v", c.rowBytes)
		overhead := len(insert(testTable, key, "", 1, value).Rows[0].Fragment) - len(value)
		apply(t, e, insert(testTable, key, "", 1, value[overhead:]))
		spec := partition(testTable, key)
		must(e.Read(t.Context(), &spec, nil))
		if got := credit.Swap(0); got != int64(c.credit) {
			t.Errorf("the read of a row of %d bytes counts as %d bytes, want %d", c.rowBytes, got, c.credit)
		}
	}
}

package storage_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

// TestKeyGoldens holds the permanent bytes.
func TestKeyGoldens(t *testing.T) {
	var b strings.Builder
	for _, key := range []string{"k", "", "\x00", "a\x00b", "\x00\x01", "\x00\xff", "\xff\xff", "\x00\x00\x00\x07"} {
		for _, token := range []vnodes.Token{vnodes.MinToken + 1, -1, 0, vnodes.MaxToken} {
			fmt.Fprintf(&b, "row %d %d %q c1: %x\n", 0x01020304, token, key, fullKey(0x01020304, token, []byte(key), []byte("c1")))
		}
		fmt.Fprintf(&b, "header 1 0 %q: %x\n", key, append(keys.AppendPrefix(nil, 1, 0, []byte(key)), keys.MarkerHeader))
		fmt.Fprintf(&b, "system %q: %x\n", key, keys.AppendSystem(nil, keys.SpaceSystem, key))
	}
	fmt.Fprintf(&b, "engine headers 7: %x\n", keys.AppendSystem(nil, keys.SpaceEngine, core.HeadersName(7)))
	fmt.Fprintf(&b, "names: %s %s\nformat: %d %d\n", keys.Comparer.Name, keys.Merger.Name, storefile.FormatVersion, core.FormatMajorVersion)
	Golden(t, "keys.txt", b.String())
}

// fullKey is the key of a row.
func fullKey(id row.StorageID, token vnodes.Token, key, clustering []byte) []byte {
	return append(append(keys.AppendPrefix(nil, id, token, key), keys.MarkerRow), clustering...)
}

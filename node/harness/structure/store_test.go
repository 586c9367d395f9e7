package structure

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

const store = "vnodes/storage"

// storeBase has the packages under vnodes/storage that any other one may import. They know of no feature.
var storeBase = []string{"direct", "keys", "lend", "storefile"}

// maxStoreLines bounds the source of the package vnodes/storage itself. It only shrinks.
const maxStoreLines = 24_000

func TestTheStoresPartsStandAlone(t *testing.T) {
	all, _ := load(t)
	lines := 0
	for _, s := range all {
		if s.test || !isIn(s.pkg, store) {
			continue
		}
		if s.pkg == store {
			lines += bytes.Count(s.raw, []byte("\n"))
			continue
		}
		for _, to := range s.own() {
			if isIn(to, store) && !slices.Contains(storeBase, strings.TrimPrefix(to, store+"/")) {
				t.Errorf("%s may not import %s: let the engine pass what the part needs (ARCHITECTURE.md)", s.path, to)
			}
		}
	}
	if lines > maxStoreLines {
		t.Errorf("%s has %d lines, at most %d are allowed: give a feature a package of its own", store, lines, maxStoreLines)
	}
}

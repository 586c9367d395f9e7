package structure

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"testing"
)

const store = "vnodes/storage"

// storeLayers has the packages under vnodes/storage, from the bottom up. Each imports only lower layers, and the first also
// itself. ARCHITECTURE.md has the picture.
var storeLayers = [][]string{
	{"direct", "keys", "lend", "storefile"},
	{"changed", "deadrun", "doubt", "lostspan", "rangetree", "seriesstore", "space", "stall", "stripes", "vectors", "wal", "witness", "zones"},
	{"core"},
	{"blobfiles", "checkpoints", "compression", "indexing", "integrity", "purging", "seriesread", "tablespaces", "transfer"},
	{""},
	{"storetest"},
}

const coreLayer = 2

// partsOfParts lists the parts that import another one. ARCHITECTURE.md says why.
var partsOfParts = map[string]string{"compression": "blobfiles", "purging": "seriesread", "transfer": "seriesread"}

// maxCoreLines bounds the source of vnodes/storage/core. It only shrinks.
const maxCoreLines = 12_500

func storeName(pkg string) string { return strings.TrimPrefix(pkg[len(store):], "/") }

// storeLayer returns the layer of a package, or -1.
func storeLayer(pkg string) int {
	if !isIn(pkg, store) {
		return -1
	}
	return slices.IndexFunc(storeLayers, func(layer []string) bool { return slices.Contains(layer, storeName(pkg)) })
}

// isEngine reports whether a package is the core, or imports it.
func isEngine(pkg string) bool { return storeLayer(pkg) >= coreLayer }

func TestTheStoresPartsStandAlone(t *testing.T) {
	all, _ := load(t)
	lines := 0
	for _, s := range all {
		if s.test || !isIn(s.pkg, store) {
			continue
		}
		layer := storeLayer(s.pkg)
		if layer < 0 {
			t.Errorf("%s is in none of the store's layers", s.pkg)
		} else if layer == coreLayer {
			lines += bytes.Count(s.raw, []byte("\n"))
		}
		for _, to := range s.own() {
			if storeLayer(to) >= max(layer, 1) && partsOfParts[storeName(s.pkg)] != cmp.Or(storeName(to), store) {
				t.Errorf("%s may not import %s: call it through a hook (ARCHITECTURE.md)", s.path, to)
			}
		}
	}
	if lines > maxCoreLines {
		t.Errorf("the store's core has %d lines, at most %d are allowed: give a feature a package of its own", lines, maxCoreLines)
	}
}

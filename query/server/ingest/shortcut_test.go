package ingest

import (
	"hash/maphash"
	"testing"
)

func TestSeriesAreFoundInAnyOrder(t *testing.T) {
	w := &Writer{collected: &collected{}}
	for _, key := range []string{"m,a=1", "m,a=2", "m,a=12", "n,a=1"} {
		w.known = append(w.known, knownSeries{key: []byte(key)})
		w.byKey.reserve(1)
		hash := maphash.String(hashSeed, key)
		w.byKey.fill(w.byKey.find(hash, placeBits, func(uint64) bool { return false }), hash, placeBits, uint64(len(w.known)))
	}
	l := lines{w: w}
	for last := range w.known {
		for i := range w.known {
			l.last, l.Key = last, w.known[i].key
			if got, err := l.find(); err != nil || got != &w.known[i] || l.last != i {
				t.Errorf("after series %d, series %d was taken for %d: %v", last, i, l.last, err)
			}
		}
	}
}

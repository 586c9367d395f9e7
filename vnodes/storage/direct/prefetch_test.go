package direct

import (
	"encoding/binary"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
)

// TestPrefetchFollowsPebblesSkipList fails if a new Pebble keeps its memtable elsewhere, or lays out its nodes
// differently. Prefetching would then be harmless, but useless.
func TestPrefetchFollowsPebblesSkipList(t *testing.T) {
	d := openTest(t)
	r := rand.New(rand.NewPCG(1, 2))
	var tokens []uint64
	for range 500 {
		token := r.Uint64()
		check(t, d.db.Set(testKey(token), []byte("v"), pebble.NoSync))
		tokens = append(tokens, token)
	}
	slices.Sort(tokens)

	d.state.mu.RLock()
	defer d.state.mu.RUnlock()
	a := d.state.newest()
	if len(a.bytes) == 0 {
		t.Fatal("the memtable was not found")
	}
	var searches []descent
	for _, token := range tokens {
		s := a.start()
		s.storage, s.token = testTable, token+1
		searches = append(searches, s)
	}
	a.walk(searches)
	for _, s := range searches {
		key := a.bytes[binary.NativeEndian.Uint32(a.bytes[s.node:]):]
		if got := binary.BigEndian.Uint64(key[storageBytes:]); s.level >= 0 || got != s.token-1 {
			t.Fatalf("the search for %x ended on level %d at %x, want the token before it", s.token, s.level, got)
		}
	}
}

// TestPrefetchSurvivesAnyMemory walks over random offsets, in and out of bounds, which also form cycles.
func TestPrefetchSurvivesAnyMemory(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for range 2000 {
		a := arena{bytes: make([]byte, 4+4*r.IntN(200)), head: r.Uint32N(64)}
		for at := 0; at < len(a.bytes); at += 4 {
			offsets := []uint32{4 * r.Uint32N(uint32(len(a.bytes))/4), r.Uint32N(1000), ^r.Uint32N(64)}
			binary.NativeEndian.PutUint32(a.bytes[at:], offsets[max(0, r.IntN(8)-5)])
		}
		s := a.start()
		s.storage, s.token = r.Uint32(), r.Uint64()
		a.walk([]descent{s})
	}
}

func TestPrefetchIsOnlyForTheCheckedPebble(t *testing.T) {
	mod, err := os.ReadFile("../../../go.mod")
	check(t, err)
	if !strings.Contains(string(mod), pebbleModule+" "+checkedPebble+"\n") {
		t.Error("go.mod has another Pebble: check it as the comment of checkedPebble says")
	}
	for m, want := range map[*debug.Module]bool{
		{Path: pebbleModule, Version: checkedPebble}:                           true,
		{Path: pebbleModule, Version: "v2.99.0"}:                               false,
		{Path: pebbleModule, Version: checkedPebble, Replace: &debug.Module{}}: false,
	} {
		if got := hasCheckedPebble(&debug.BuildInfo{Deps: []*debug.Module{m}}, true); got != want {
			t.Errorf("%+v: got %v", m, got)
		}
	}
	if hasCheckedPebble(nil, false) {
		t.Error("an unknown build is trusted")
	}
}

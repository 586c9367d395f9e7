package trie

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// version is a Map beside the plain map that it must equal. No two keys have the same value, and odd values are marked.
type version struct {
	trie  Map[int, int]
	plain map[int]int
}

func TestVersionsEqualPlainMaps(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	versions := []version{{plain: map[int]int{}}}
	for round := range 60 {
		last := versions[len(versions)-1]
		next := version{last.trie, maps.Clone(last.plain)}
		for i := range 1 + random.IntN(200) {
			key, value := random.IntN(600), 1+round*200+i
			if random.IntN(40) < round { // the map grows, and then empties
				next.trie = Without(next.trie, key)
				delete(next.plain, key)
			} else {
				next.trie, next.plain[key] = With(next.trie, key, value, uint32(value%2)), value
			}
		}
		versions = append(versions, next)
	}
	for i, v := range versions {
		checkContent(t, v)
		checkChanges(t, versions[max(i-1, 0)], v)
		checkChanges(t, versions[random.IntN(len(versions))], v)
	}
}

func checkContent(t *testing.T, v version) {
	t.Helper()
	for key := range 600 {
		if got := Get(v.trie, key); got != v.plain[key] {
			t.Fatalf("key %d has %d, want %d", key, got, v.plain[key])
		}
	}
	want := slices.Sorted(maps.Values(v.plain))
	if got := slices.Sorted(Values(v.trie)); !slices.Equal(got, want) || Len(v.trie) != len(want) {
		t.Fatalf("%d values %v, want %v", Len(v.trie), got, want)
	}
	want = slices.DeleteFunc(want, func(value int) bool { return value%2 == 0 })
	if got := slices.Sorted(Having(v.trie, 1)); !slices.Equal(got, want) || Marks(v.trie) != uint32(min(1, len(want))) {
		t.Fatalf("marks %d on %v, want %v", Marks(v.trie), got, want)
	}
}

func checkChanges(t *testing.T, old, next version) {
	t.Helper()
	got, want := map[[2]int]int{}, map[[2]int]int{}
	for was, is := range ChangesSince(next.trie, old.trie) {
		got[[2]int{was, is}]++
	}
	for key := range 600 {
		if was, is := old.plain[key], next.plain[key]; was != is {
			want[[2]int{was, is}]++
		}
	}
	if !maps.Equal(got, want) {
		t.Fatalf("changes %v, want %v", got, want)
	}
}

package timeline

import (
	"cmp"
	"slices"
)

// Count is an entry of Counts.
type Count[K cmp.Ordered] struct {
	_msgpack struct{} `msgpack:",as_array"` //nolint:unused // msgpack reads the tag
	Key      K
	N        int64
}

// Counts holds positive counts in the order of their keys. Values are shared and never modified: each operation
// returns a new one.
type Counts[K cmp.Ordered] []Count[K]

// CountsOf converts a map, without its zeros.
func CountsOf[K cmp.Ordered](m map[K]int64) (c Counts[K]) {
	for key, n := range m {
		if n > 0 {
			c = append(c, Count[K]{Key: key, N: n})
		}
	}
	slices.SortFunc(c, Count[K].byKey)
	return c
}

func (c Count[K]) byKey(other Count[K]) int { return cmp.Compare(c.Key, other.Key) }

func (c Counts[K]) get(key K) int64 {
	if i, found := slices.BinarySearchFunc(c, Count[K]{Key: key}, Count[K].byKey); found {
		return c[i].N
	}
	return 0
}

// only keeps one key.
func (c Counts[K]) only(key K) Counts[K] {
	if n := c.get(key); n > 0 {
		return Counts[K]{{Key: key, N: n}}
	}
	return nil
}

func (c Counts[K]) plus(other Counts[K]) Counts[K] {
	if len(other) == 0 {
		return c
	}
	sum := make(Counts[K], 0, max(len(c), len(other)))
	for len(c) > 0 && len(other) > 0 {
		switch order := c[0].byKey(other[0]); {
		case order < 0:
			sum, c = append(sum, c[0]), c[1:]
		case order > 0:
			sum, other = append(sum, other[0]), other[1:]
		default:
			sum = append(sum, Count[K]{Key: c[0].Key, N: c[0].N + other[0].N})
			c, other = c[1:], other[1:]
		}
	}
	return append(append(sum, c...), other...)
}

// since returns how much each counter has grown. A counter that has shrunk was reset, and has grown from zero.
func (c Counts[K]) since(earlier Counts[K]) (grown Counts[K]) {
	for _, now := range c {
		if before := earlier.get(now.Key); before <= now.N {
			now.N -= before
		}
		if now.N > 0 {
			grown = append(grown, now)
		}
	}
	return grown
}

// largest keeps the n largest counts.
func (c Counts[K]) largest(n int) Counts[K] {
	if len(c) <= n {
		return c
	}
	c = slices.Clone(c)
	slices.SortStableFunc(c, func(a, b Count[K]) int { return cmp.Compare(b.N, a.N) })
	c = slices.Clone(c[:n])
	slices.SortFunc(c, Count[K].byKey)
	return c
}

package cells

import "github.com/nodedb/nodedb/vnodes/base/sizes"

// slabItems bounds the allocations of a slab.
var slabItems = sizes.Vary("cells.slabItems", 256, 1)

// slab hands out small slices that share an allocation. The allocations grow, so a slab that is used once wastes nothing.
type slab[T any] struct {
	free []T
	used int
}

// clone returns a copy without spare capacity, or nil for no items.
func (s *slab[T]) clone(items []T) []T {
	n := len(items)
	if n == 0 {
		return nil
	}
	if s.used += n; len(s.free) < n {
		s.free = make([]T, max(n, min(s.used, slabItems)))
	}
	own := s.free[:n:n]
	s.free = s.free[n:]
	copy(own, items)
	return own
}

package colcodec

import (
	"slices"
	"sync"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
)

// listPool lends lists for the time of one call, so that encoding makes little garbage.
type listPool[T any] struct{ free sync.Pool }

var (
	intLists  listPool[int64]
	boolLists listPool[bool]
	byteLists listPool[byte]
	textLists listPool[string]
)

// maxPooled bounds the items of a list that is used again.
const maxPooled = 4 << 20

// take returns n items of any value.
func (p *listPool[T]) take(n int) *[]T {
	list, ok := p.free.Get().(*[]T)
	if !ok {
		list = new([]T)
	}
	*list = slices.Grow((*list)[:0], n)[:n]
	return list
}

func (p *listPool[T]) release(list *[]T) {
	buffers.Spoil(slices.Clip(*list))
	if cap(*list) <= maxPooled {
		p.free.Put(list)
	}
}

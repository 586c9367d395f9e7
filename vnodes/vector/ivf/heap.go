package ivf

type item struct {
	key    float32
	number int32
}

// heap is a binary heap with the lowest key first. container/heap would allocate for each item.
type heap []item

func (h heap) down(i int) {
	for {
		child := 2*i + 1
		if child+1 < len(h) && h[child+1].key < h[child].key {
			child++
		}
		if child >= len(h) || h[i].key <= h[child].key {
			return
		}
		h[i], h[child] = h[child], h[i]
		i = child
	}
}

func (h *heap) pop() item {
	first, last := (*h)[0], len(*h)-1
	(*h)[0] = (*h)[last]
	*h = (*h)[:last]
	h.down(0)
	return first
}

// keepHighest adds an item to a heap that holds only the n with the highest keys.
func (h *heap) keepHighest(x item, n int) {
	if len(*h) >= n {
		if x.key > (*h)[0].key {
			(*h)[0] = x
			h.down(0)
		}
		return
	}
	*h = append(*h, x)
	for s, i := *h, len(*h)-1; i > 0 && s[i].key < s[(i-1)/2].key; i = (i - 1) / 2 {
		s[i], s[(i-1)/2] = s[(i-1)/2], s[i]
	}
}

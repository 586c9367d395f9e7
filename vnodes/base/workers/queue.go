package workers

// Queue is a first-in, first-out queue that reuses its memory. The zero value is empty. It does no locking.
type Queue[T any] struct {
	items []T // the queue is items[head:]
	head  int
}

// Len returns the number of queued items.
func (q *Queue[T]) Len() int { return len(q.items) - q.head }

// Push adds an item at the end.
func (q *Queue[T]) Push(v T) {
	if len(q.items) == cap(q.items) && q.head > len(q.items)/2 {
		n := copy(q.items, q.items[q.head:])
		clear(q.items[n:])
		q.items, q.head = q.items[:n], 0
	}
	q.items = append(q.items, v)
}

// First returns the first item, which stays in the queue. REQUIRES: the queue is not empty.
func (q *Queue[T]) First() *T { return &q.items[q.head] }

// At returns the item that has i others before it. REQUIRES: i < Len().
func (q *Queue[T]) At(i int) *T { return &q.items[q.head+i] }

// Take removes and returns the first item. It returns false if the queue is empty.
func (q *Queue[T]) Take() (v T, ok bool) {
	if q.head == len(q.items) {
		return v, false
	}
	var zero T
	v, q.items[q.head] = q.items[q.head], zero
	q.head++
	if q.head == len(q.items) {
		q.items, q.head = q.items[:0], 0
	}
	return v, true
}

// Package buffers reuses the memory of large rows and messages. At 100 MB/s, one fresh copy of each would start a garbage
// collection twice a second. It also lets tests find code that keeps a borrowed slice: see Spoil. It imports nothing of
// nodedb. Start reading at Get.
package buffers

import (
	"slices"
	"sync"
)

// Buffers of more than Min and at most Max bytes are reused.
const (
	Min = 16 << 10
	Max = 2 << 20
)

var (
	// sizes are the capacities of reused buffers. Each is at most an eighth above the one before.
	sizes = func() (sizes []int) {
		for power := Min; power < Max; power *= 2 {
			for eighths := 9; eighths <= 16; eighths++ {
				sizes = append(sizes, power/8*eighths)
			}
		}
		return sizes
	}()
	pools = make([]sync.Pool, len(sizes)) // of *[]byte
)

// Reuses reports whether buffers of a size are reused.
func Reuses(size int) bool { return Min < size && size <= Max }

// Get returns an empty buffer with a capacity of at least size. Its memory is not cleared.
func Get(size int) []byte {
	if !Reuses(size) {
		return make([]byte, 0, size)
	}
	class, _ := slices.BinarySearch(sizes, size)
	if b, ok := pools[class].Get().(*[]byte); ok {
		return *b
	}
	return make([]byte, 0, sizes[class])
}

// Put offers a buffer for reuse; calling it is optional. Nothing may use the buffer's memory afterwards.
func Put(b []byte) {
	if class, ok := slices.BinarySearch(sizes, cap(b)); ok {
		pools[class].Put(new(Reuse(b)))
	}
}

// CloneAll copies values into one new buffer, which is not reused. Nil values stay nil.
func CloneAll(values [][]byte) [][]byte {
	size := 0
	for _, v := range values {
		size += len(v)
	}
	clones, all := make([][]byte, len(values)), make([]byte, size)
	for i, v := range values {
		if v != nil {
			n := copy(all, v)
			clones[i], all = all[:n:n], all[n:]
		}
	}
	return clones
}

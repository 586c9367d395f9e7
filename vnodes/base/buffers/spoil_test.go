package buffers

import (
	"bytes"
	"slices"
	"testing"
)

func TestATestBinarySpoilsAllOfAReleasedBuffer(t *testing.T) {
	for _, size := range []int{0, 1, 7, Min + 1} {
		b := append(Get(size), bytes.Repeat([]byte("a"), size)...)
		Put(b[:0])
		if reused := Reuses(size); bytes.Contains(b, []byte("a")) != (size > 0 && !reused) {
			t.Errorf("after Put, a buffer of %d bytes has %.10q", size, b)
		}
		if len(Reuse(b[:0])) != 0 || bytes.Count(b, []byte{spoiled}) != size {
			t.Errorf("after Reuse, a buffer of %d bytes has %.10q", size, b)
		}
	}
}

func TestSpoilStaysWithinAClippedSlice(t *testing.T) {
	numbers := []int64{1, 2, 3, 4}
	Spoil(slices.Clip(numbers[1:3]))
	if want := []int64{1, spoiled, spoiled, 4}; !slices.Equal(numbers, want) {
		t.Errorf("got %v, want %v", numbers, want)
	}
}

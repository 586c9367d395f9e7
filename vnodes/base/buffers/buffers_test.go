package buffers

import (
	"testing"

	"pgregory.net/rapid"
)

func TestGetFitsWhateverWasPut(t *testing.T) {
	nearClass := rapid.Custom(func(t *rapid.T) int {
		return rapid.SampledFrom(sizes).Draw(t, "class") + rapid.IntRange(-1, 1).Draw(t, "off")
	})
	rapid.Check(t, func(t *rapid.T) {
		size := rapid.OneOf(nearClass, rapid.IntRange(1, 2*Max)).Draw(t, "size")
		Put(make([]byte, size-1))
		Put(make([]byte, size))
		if b := Get(size); len(b) != 0 || cap(b) < size || cap(b) > size+size/8 {
			t.Fatalf("Get(%d) has length %d and capacity %d", size, len(b), cap(b))
		}
	})
}

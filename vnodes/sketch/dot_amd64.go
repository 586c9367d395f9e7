package sketch

import "golang.org/x/sys/cpu"

// dot REQUIRES: equal lengths, a multiple of lanes above 0.
func dot(a []int16, b []int8) int32 {
	if cpu.X86.HasAVX2 {
		return dotAVX2(&a[0], &b[0], len(a))
	}
	return plainDot(a, b)
}

//go:noescape
func dotAVX2(a *int16, b *int8, n int) int32

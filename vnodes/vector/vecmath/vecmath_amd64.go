package vecmath

import "golang.org/x/sys/cpu"

func dot(a []int16, b []int8) int32 {
	if cpu.X86.HasAVX2 {
		return dotAVX2(&a[0], &b[0], len(a))
	}
	return plainDot(a, b)
}

func sums(tables, bits []byte, out *[Block]uint16) {
	if cpu.X86.HasAVX2 {
		sumsAVX2(&tables[0], &bits[0], len(tables), out)
		return
	}
	plainSums(tables, bits, out)
}

func above(sums *[Block]uint16, f *Factors, t *Terms) uint32 {
	if cpu.X86.HasAVX2 {
		return aboveAVX2(sums, f, t)
	}
	return plainAbove(sums, f, t)
}

//go:noescape
func dotAVX2(a *int16, b *int8, n int) int32

//go:noescape
func sumsAVX2(tables, bits *byte, n int, out *[Block]uint16)

//go:noescape
func aboveAVX2(sums *[Block]uint16, f *Factors, t *Terms) uint32

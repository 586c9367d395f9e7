//go:build !amd64 && !arm64

package vecmath

func dot(a []int16, b []int8) int32 { return plainDot(a, b) }

func sums(tables, bits []byte, out *[Block]uint16) { plainSums(tables, bits, out) }

func above(sums *[Block]uint16, f *Factors, t *Terms) uint32 { return plainAbove(sums, f, t) }

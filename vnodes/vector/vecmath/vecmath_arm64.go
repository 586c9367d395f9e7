package vecmath

// Every arm64 processor that Go supports has NEON.

func dot(a []int16, b []int8) int32 { return dotNEON(&a[0], &b[0], len(a)) }

func sums(tables, bits []byte, out *[Block]uint16) { sumsNEON(&tables[0], &bits[0], len(tables), out) }

func above(sums *[Block]uint16, f *Factors, t *Terms) uint32 { return plainAbove(sums, f, t) }

//go:noescape
func dotNEON(a *int16, b *int8, n int) int32

//go:noescape
func sumsNEON(tables, bits *byte, n int, out *[Block]uint16)

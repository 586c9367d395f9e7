// Package runtimerand keeps the random numbers of Go's runtime equal in two processes that began with the same seed. Start
// reading at Align.
//
// It imports no other package, so that it is initialised before those that draw hash seeds.
package runtimerand

import _ "unsafe" // for go:linkname

// rand is behind maps, maphash and math/rand.
//
//go:linkname rand runtime.rand
func rand() uint64

// cheaprand orders the cases of a select, and the virtual timers of one instant.
//
//go:linkname cheaprand runtime.cheaprand
func cheaprand() uint32

func init() { Align() }

// Align skips to the next rare number of each sequence. The runtime draws a few numbers when it starts a thread or collects
// garbage, and how many depends on real time. Two processes that differ by a few numbers continue with the same ones.
func Align() {
	const rare = 1 << 20
	for rand()%rare != 0 {
	}
	for cheaprand()%rare != 0 {
	}
}

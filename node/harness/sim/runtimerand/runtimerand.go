// Package runtimerand keeps the random numbers of Go's runtime equal in two processes that began with the same seed. Start
// reading at Align.
//
// It imports only the runtime, so that it is initialised before the packages that draw hash seeds.
package runtimerand

import (
	"runtime"
	_ "unsafe" // for go:linkname
)

// rand is behind maps, maphash and math/rand.
//
//go:linkname rand runtime.rand
func rand() uint64

// cheaprand orders the cases of a select, and the virtual timers of one instant.
//
//go:linkname cheaprand runtime.cheaprand
func cheaprand() uint32

// thread returns the runtime's record of the current thread.
//
//go:linkname thread runtime.getm
func thread() *[256]uintptr

func init() {
	disableLookupCache()
	Align()
}

// disableLookupCache switches off the main thread's cache of lookups by program counter (pcvalueCache in Go 1.26). It draws
// from cheaprand at each miss. Misses come when a stack grows, at a place that depends on the layout of the heap, and so even
// on the size of the environment.
//
// It fills the cache with known addresses to find it. The word after the entries says that the cache is in use.
func disableLookupCache() {
	const addresses = 128
	pc, _, _, _ := runtime.Caller(0)
	f := runtime.FuncForPC(pc)
	for i := range uintptr(8 * addresses) {
		f.FileLine(f.Entry() + i%addresses)
	}
	words, found, last := thread(), 0, 0
	for i, word := range words {
		if word-f.Entry() < addresses {
			found, last = found+1, i
		}
	}
	const expected = 2 * 16 // each entry has two addresses; with another layout, seeds replay less often
	if found == expected && words[last+1] == 0 {
		words[last+1] = 1
	}
}

// Align skips to the next rare number of each sequence. The runtime draws a few numbers when it starts a thread or collects
// garbage, and how many depends on real time. Two processes that differ by a few numbers continue with the same ones.
func Align() {
	const rare = 1 << 20
	for rand()%rare != 0 {
	}
	for cheaprand()%rare != 0 {
	}
}

//go:build !linux

package resources

import "runtime"

// Yield lets other goroutines run first, if all cores are taken. Unlike on Linux, it does not look at the network.
func Yield(allCoresTaken bool) {
	if allCoresTaken {
		runtime.Gosched()
	}
}

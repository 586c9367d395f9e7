//go:build !linux

package resources

import "runtime"

// Yield lets other goroutines run first. Unlike on Linux, it does not look at the network.
func Yield(bool) { runtime.Gosched() }

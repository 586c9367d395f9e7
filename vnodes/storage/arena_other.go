//go:build !linux

package storage

// useHugePages does nothing: only Linux takes that advice.
func useHugePages([]byte) {}

//go:build !linux

package direct

// useHugePages does nothing: only Linux takes that advice.
func useHugePages([]byte) {}

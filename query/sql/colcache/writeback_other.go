//go:build !linux

package colcache

func startWriteback(uintptr) {}

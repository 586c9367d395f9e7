//go:build !linux

package backup

func yield(int) {}

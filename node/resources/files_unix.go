//go:build unix

package node

import (
	"math"
	"syscall"
)

// openFileLimit is how many files this process may have open.
func openFileLimit() uint64 {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxUint64
	}
	return uint64(limit.Cur)
}

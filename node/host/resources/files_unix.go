//go:build unix

package resources

import (
	"math"
	"syscall"
)

// OpenFileLimit is how many files this process may have open.
func OpenFileLimit() uint64 {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxUint64
	}
	return uint64(limit.Cur)
}

//go:build !unix

package storage

import "time"

// CPUTime is not told by this system.
func CPUTime() time.Duration { return 0 }

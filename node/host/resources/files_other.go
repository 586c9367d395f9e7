//go:build !unix

package resources

import "math"

func OpenFileLimit() uint64 { return math.MaxUint64 }

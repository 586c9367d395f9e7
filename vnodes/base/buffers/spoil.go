package buffers

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// SpoilFlag is the linker flag that makes an ordinary binary spoil buffers as a test binary does:
//
//	go build -ldflags=-X=github.com/nodedb/nodedb/vnodes/base/buffers.linked=spoil .
const SpoilFlag = "-X=github.com/nodedb/nodedb/vnodes/base/buffers.linked=spoil"

// spoiled is what Spoil writes. It is no UTF-8, and as a length or a varint it is too large.
const spoiled = 0xFB

var (
	linked string // set by SpoilFlag

	spoiling = linked != "" || testing.Testing() && !slices.ContainsFunc(os.Args, func(arg string) bool {
		return strings.HasPrefix(arg, "-test.bench=")
	})
)

// Spoiling reports whether Spoil overwrites. It does in test binaries, unless they run benchmarks, and never in a release.
func Spoiling() bool { return spoiling }

// Spoil marks the moment at which the owner of a buffer is done with its contents, and may use the memory again. In
// tests it overwrites all of b's capacity, so that code which has kept a part of b fails at once, and not only when the
// next use happens to come in time.
func Spoil[E ~byte | ~int32 | ~uint32 | ~int64 | ~uint64 | ~int | ~float32 | ~float64](b []E) {
	if spoiling {
		fill(b[:cap(b)], spoiled)
	}
}

func fill[E any](b []E, value E) {
	if len(b) == 0 {
		return
	}
	b[0] = value
	for done := 1; done < len(b); done *= 2 {
		copy(b[done:], b[:done])
	}
}

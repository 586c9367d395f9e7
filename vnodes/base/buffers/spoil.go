package buffers

import (
	"os"
	"slices"
	"strings"
	"sync"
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
		return arg == "-test.bench" || strings.HasPrefix(arg, "-test.bench=")
	})
)

// Spoiling reports whether Spoil overwrites. It does in test binaries, unless they run benchmarks, and never in a release.
func Spoiling() bool { return spoiling }

// Spoil marks the moment at which the owner of a buffer is done with its contents, and may use the memory again. In
// tests it overwrites all of b's capacity, so that code which has kept a part of b fails at once, and not only when the
// next use happens to come in time. Clip a slice whose capacity reaches into bytes that are still in use.
func Spoil[E any](b []E) {
	if spoiling {
		fill(b[:cap(b)])
	}
}

// Reuse is b[:0] for a buffer whose contents nobody may look at any more. It spoils them.
func Reuse[E any](b []E) []E {
	Spoil(b)
	return b[:0]
}

// Return spoils a buffer, and puts it into its pool.
func Return(pool *sync.Pool, b *[]byte) {
	Spoil(*b)
	pool.Put(b)
}

func fill[E any](b []E) {
	if len(b) == 0 {
		return
	}
	var value E // of other types, the zero value
	switch v := any(&value).(type) {
	case *byte:
		*v = spoiled
	case *int32:
		*v = spoiled
	case *int64:
		*v = spoiled
	case *uint64:
		*v = spoiled
	}
	b[0] = value
	for done := 1; done < len(b); done *= 2 {
		copy(b[done:], b[:done])
	}
}

package budget

import (
	"fmt"
	"regexp"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// A node survives a bug, and reports it as one request's error. A test that tolerates errors would overlook it. So in
// nodedb's own tests, a recovered panic, an internal error or a report of corrupt rows crashes the test binary.

// bugText matches messages, because an error from another node has lost its type.
var bugText = regexp.MustCompile(`(^|: )internal error(:| while )|row: corrupt bytes`)

// isOwnTest is false in production, and in users' tests that start a node with nodetest.
var isOwnTest = sync.OnceValue(func() bool {
	if !testing.Testing() {
		return false
	}
	info, ok := debug.ReadBuildInfo()
	return ok && strings.HasPrefix(info.Path, "github.com/nodedb/nodedb/")
})

var tolerantTests atomic.Int64

// TolerateBugs lets a test inject panics or corrupt rows, or report them itself. It holds for the whole process, until
// the test ends.
func TolerateBugs(t interface{ Cleanup(func()) }) {
	tolerantTests.Add(1)
	t.Cleanup(func() { tolerantTests.Add(-1) })
}

// FailTestOnBug crashes a test if an error for a client is an internal error or reports corrupt rows. err may be nil.
func FailTestOnBug(err error) {
	if err != nil && isOwnTest() && bugText.MatchString(err.Error()) {
		failTest(err)
	}
}

func failTest(cause any) {
	if !isOwnTest() || tolerantTests.Load() > 0 {
		return
	}
	debug.SetTraceback("all") // which shows the test that is running
	// No caller can recover from the panic of another goroutine.
	go panic(fmt.Sprintf("a test met a bug: %v\nIf the test injects it, call budget.TolerateBugs.\n%s", cause, debug.Stack()))
	select {}
}

// Package testscale tells tests how much to do. One environment variable, NODEDB_TEST_SCALE, sets that for all
// packages: 0 or unset is quick, 1 is what CI runs, and a larger value is a campaign at that percentage of the full
// counts. Only tests import the package. Start reading at Count.
//
// Call it inside tests, and not to initialise a package's variables: go test notices only there that a cached result
// depends on the variable.
package testscale

import (
	"flag"
	"fmt"
	"math"
	"os"
	"strconv"
)

// Variable is the name of the environment variable.
const Variable = "NODEDB_TEST_SCALE"

// The scales that have a meaning of their own.
const (
	Quick    = 0   // the default
	CI       = 1   // every test that takes seconds
	Campaign = 2   // from here on, also the tests that take minutes
	Full     = 100 // the full counts of the fault table
)

// Get returns the scale. It panics if the variable is set to anything but a whole number.
func Get() int {
	text := os.Getenv(Variable)
	if text == "" {
		return Quick
	}
	scale, err := strconv.Atoi(text)
	if err != nil || scale < 0 {
		panic(fmt.Sprintf("%s=%s: use 0 (quick), 1 (as in CI), or a campaign's percentage from 2 on", Variable, text))
	}
	return scale
}

// AtLeast reports whether the scale is the given one or larger.
func AtLeast(scale int) bool { return Get() >= scale }

// Count returns a number of seeds, rounds or rows, or a duration: quick by default, and ci at scale 1. A campaign gets
// its percentage of full, but never less than ci.
func Count[N ~int | ~int64 | ~uint64](quick, ci, full N) N {
	switch scale := Get(); scale {
	case Quick:
		return quick
	case CI:
		return ci
	default:
		return max(ci, N(math.Ceil(float64(full)*float64(scale)/Full)))
	}
}

// IsQuick reports whether the slower tests of CI are left out: the scale is 0, and -run has selected no tests.
func IsQuick() bool {
	run := flag.Lookup("test.run")
	return Get() == Quick && (run == nil || run.Value.String() == "")
}

// Test is the part of testing.TB that skips a test.
type Test interface {
	Helper()
	Skipf(format string, args ...any)
}

// Require skips a test below the given scale. A test that requires only CI also runs if -run has selected it.
func Require(t Test, scale int) {
	t.Helper()
	if scale == CI && IsQuick() || scale != CI && !AtLeast(scale) {
		t.Skipf("runs with %s=%d or more", Variable, scale)
	}
}

// RequireCIOrRace is Require(t, CI) for a test that also runs under the race detector, which CI uses at the quick scale.
func RequireCIOrRace(t Test) {
	t.Helper()
	if !raceDetector {
		Require(t, CI)
	}
}

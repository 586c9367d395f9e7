// Package sizetest runs a package's tests again with random internal sizes, and narrows a failure to the sizes that
// matter. Only tests import it. Start reading at Rerun.
package sizetest

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var (
	firstSeed = flag.Uint64("size-seed", 1, "the first seed of TestWithRandomSizes")
	seedCount = flag.Uint64("size-seeds", 0, "run so many seeds of TestWithRandomSizes; 0: as the scale says")
	narrows   = flag.Bool("narrow", false, "after a failure with random sizes, find the sizes that matter")
)

const (
	// fullSeeds is the number of seeds of a campaign at scale 100.
	fullSeeds = 200
	// runTimeout ends a process that makes no progress, which is how many mistakes at a threshold show.
	runTimeout = 4 * time.Minute
)

var failedTest = regexp.MustCompile(`(?m)^--- FAIL: (\w+)`)

// Rerun runs the named tests of this binary in a new process for each seed of the sizes, at scale 1. CI runs ciSeeds
// seeds. The tests must check results, and no costs.
func Rerun(t *testing.T, ciSeeds uint64, tests ...string) {
	RerunBy(t, startProcess, ciSeeds, tests...)
}

// A Starter runs this test binary with other arguments, and waits for it.
type Starter func(ctx context.Context, args []string, output io.Writer) error

func startProcess(ctx context.Context, args []string, output io.Writer) error {
	command := exec.CommandContext(ctx, os.Args[0], args...)
	command.Stdout, command.Stderr = output, output
	return command.Run()
}

// RerunBy is Rerun for a package that has its own way to start its binary.
func RerunBy(t *testing.T, start Starter, ciSeeds uint64, tests ...string) {
	testscale.Require(t, testscale.CI)
	if sizes.Current() != "" {
		t.Skip("the sizes of this process are chosen already")
	}
	name := t.Name()
	for i := range cmp.Or(*seedCount, testscale.Count(ciSeeds, ciSeeds, fullSeeds)) {
		seed := *firstSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Setenv(testscale.Variable, fmt.Sprint(testscale.CI))
			output, err := run(t, start, sizes.Seed(seed), tests)
			if err == nil {
				return
			}
			failed := tests
			if match := failedTest.FindStringSubmatch(output); match != nil {
				failed = match[1:]
			}
			t.Errorf("%v\n%s\nRepeat it with -run %s -size-seed %d -size-seeds 1", err, output, name, seed)
			t.Log(Explain(sizes.Seed(seed), func(c sizes.Choice) bool {
				_, err := run(t, start, c, failed)
				return err != nil
			}))
		})
	}
}

// run fails unless each of the tests exists, runs and passes.
func run(t *testing.T, start Starter, c sizes.Choice, tests []string) (output string, err error) {
	inputs := filepath.Join(t.TempDir(), "inputs")
	args := append(Arguments(c), "-test.v", "-test.run=^("+strings.Join(tests, "|")+")$",
		"-test.timeout="+runTimeout.String(), "-test.testlogfile="+inputs)
	var out strings.Builder
	err = start(t.Context(), args, &out)
	for _, name := range tests {
		if err == nil && !strings.Contains(out.String(), "--- PASS: "+name+" ") {
			err = fmt.Errorf("%s was skipped, or does not exist", name)
		}
	}
	if err == nil {
		err = dependOn(inputs)
	}
	return progressLine.ReplaceAllString(out.String(), ""), err
}

var progressLine = regexp.MustCompile(`(?m)^ *(=== |--- PASS).*\n`)

// dependOn looks at the files that another test process has logged. go test then forgets this process's result when one
// of them changes.
func dependOn(log string) error {
	text, err := os.ReadFile(log)
	for line := range strings.Lines(string(text)) {
		if path, opened := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "open "); opened {
			_, _ = os.Stat(path) // a file's absence counts too
		}
	}
	return err
}

// Arguments start this test binary again with a choice. What that process covers counts as covered by this one.
func Arguments(c sizes.Choice) []string {
	args := []string{c.Argument()}
	if folder := flag.Lookup("test.gocoverdir").Value.String(); folder != "" {
		args = append(args, "-test.gocoverdir="+folder)
	}
	return args
}

// Explain describes the choice with which a test has failed. With the flag -narrow, it narrows the choice first.
func Explain(c sizes.Choice, fails func(sizes.Choice) bool) string {
	if c != "" && !*narrows {
		return fmt.Sprintf("The sizes were %s\nAdd -narrow to find those that matter.", sizes.List(c.Changes()))
	}
	if c = Narrow(c, fails); c == "" {
		return "It fails with the default sizes."
	}
	return "It fails with " + c.Argument()
}

// Narrow returns a part of a failing choice that still fails, with the defaults of all other sizes.
func Narrow(c sizes.Choice, fails func(sizes.Choice) bool) sizes.Choice {
	if c == "" || fails("") {
		return ""
	}
	changes := c.Changes()
	for width := len(changes); width > 1; {
		width = (width + 1) / 2
		for from := 0; from < len(changes); {
			rest := slices.Delete(slices.Clone(changes), from, min(from+width, len(changes)))
			if len(rest) > 0 && fails(sizes.List(rest)) {
				changes = rest
			} else {
				from += width
			}
		}
	}
	return sizes.List(changes)
}
